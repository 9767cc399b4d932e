"""Debian's headless build of Chromium, confined to the loopback address."""

import contextlib
import os
import platform
from collections.abc import Iterator
from pathlib import Path

from playwright.sync_api import Browser, sync_playwright


@contextlib.contextmanager
def chromium(home: Path) -> Iterator[Browser]:
    root = Path(os.environ["TIDEMARK_TEST_CHROMIUM"])
    triplet = f"{platform.machine()}-linux-gnu"
    libraries = [root / "usr/lib" / triplet, root / "lib" / triplet, root / "usr/lib" / triplet / "pulseaudio"]
    fonts = home / "fonts.conf"
    fonts.write_text(f"<fontconfig><dir>{root}/usr/share/fonts</dir><cachedir>{home}</cachedir></fontconfig>")
    environment = {"LD_LIBRARY_PATH": ":".join(map(str, libraries)), "FONTCONFIG_FILE": str(fonts), "HOME": str(home)}
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(
            executable_path=root / "usr/lib/chromium/chromium-headless-shell",
            env=environment,
            args=["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
        )

"""Waits for conditions, and prints the steps of a case."""

import time

# Far more than any step needs, because a busy machine can stall.
PATIENCE_S = 90


def note(text):
    """In UTC, like the nodes' logs."""
    print(time.strftime("%H:%M:%S", time.gmtime()), text, flush=True)


def eventually(check, retried=(AssertionError,)):
    """Repeats `check` until it raises nothing, and returns its result. In the end it raises the last failure."""
    deadline, pause_s = time.monotonic() + PATIENCE_S, 0.05
    while True:
        try:
            return check()
        except retried:
            if time.monotonic() > deadline:
                raise
        time.sleep(pause_s := min(1.5 * pause_s, 0.5))


def wait_until(what, condition):
    """Returns the first true result of `condition`."""

    def check():
        result = condition()
        assert result, f"gave up waiting until {what}"
        return result

    return eventually(check)

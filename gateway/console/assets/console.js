// What every page runs: forms, live updates, the theme and the time zone.

import { labelCells } from "./dom.js";
import { rememberFolds } from "./folds.js";
import { handleForms } from "./forms.js";
import { keepLive } from "./live.js";

const YEAR_S = 365 * 24 * 3600;
const LOCAL_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

/**
 * Preferences are cookies, because the server renders with them.
 * @param {string} name
 * @param {string} value
 * @returns {void}
 */
function prefer(name, value) {
  document.cookie = `tidemark_${name}=${value}; path=/console; max-age=${YEAR_S}; samesite=lax`;
}

/** @returns {void} */
function switchTheme() {
  const root = document.documentElement.dataset;
  const isDark = root["theme"] ? root["theme"] === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root["theme"] = isDark ? "light" : "dark";
  prefer("theme", root["theme"]);
}

const zone = /\btidemark_zone=([^;]+)/.exec(document.cookie)?.[1];
if (!zone) prefer("zone", LOCAL_ZONE);
const zoneButton = document.querySelector("#zone");
if (zoneButton) zoneButton.textContent = zone ?? "UTC";
zoneButton?.addEventListener("click", () => {
  prefer("zone", zoneButton.textContent === "UTC" ? LOCAL_ZONE : "UTC");
  location.reload();
});
document.querySelector("#theme")?.addEventListener("click", switchTheme);
labelCells(document);
rememberFolds();
handleForms();
keepLive();

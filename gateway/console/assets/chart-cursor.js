// The crosshair and tooltip of a chart. console/ui/chart/plot.rs writes the data that they show.

import { find } from "./dom.js";

/** A series with no value at the cursor shows its nearest one within this distance. */
const NEAR_PX = 12;
const TOOLTIP_GAP_PX = 12;

/**
 * `x` and `y` are fractions of the plot, from the left and from the bottom.
 * @typedef {{ x: number, y: number, time: string, value: string }} Point
 * @typedef {{ name: string, colour: string, points: Point[] }} Series
 */

/**
 * @param {Element} element
 * @param {string} name
 * @returns {string[][]}
 */
function records(element, name) {
  const text = element.getAttribute(name);
  return text ? text.split(";").map((record) => record.split("|")) : [];
}

/**
 * The series that the legend has not hidden.
 * @param {HTMLElement} chart
 * @returns {Series[]}
 */
export function readSeries(chart) {
  const times = records(chart, "data-times");
  return [...chart.querySelectorAll(".chart-series:not(.off)")].map((series) => ({
    name: series.getAttribute("data-name") ?? "",
    colour: [...series.classList].filter((name) => name !== "chart-series").join(" "),
    points: records(series, "data-points").map(([index, y, value = ""]) => {
      const [x, time = ""] = times[Number(index)] ?? [];
      return { x: Number(x), y: Number(y), time, value };
    }),
  }));
}

/**
 * @param {Point[]} points
 * @param {(point: Point) => number} distance
 * @returns {Point | undefined}
 */
export function nearest(points, distance) {
  return points.length ? points.reduce((a, b) => (distance(b) < distance(a) ? b : a)) : undefined;
}

/**
 * @param {string} tag
 * @param {string} className
 * @param {(Node | string)[]} children
 * @returns {HTMLElement}
 */
function create(tag, className, ...children) {
  const element = Object.assign(document.createElement(tag), { className });
  element.append(...children);
  return element;
}

/**
 * Marks `at`, and lists the value of each series there.
 * @param {HTMLElement} chart
 * @param {Series[]} series
 * @param {Point} at
 * @returns {void}
 */
export function showCursor(chart, series, at) {
  const layer = find(".chart-cursor", HTMLElement, chart);
  const width = layer.clientWidth;
  const crosshair = create("div", "chart-crosshair");
  crosshair.style.left = `${at.x * 100}%`;
  const list = create("dl", "");
  const tooltip = create("div", "chart-tooltip", create("div", "muted", at.time), list);
  layer.replaceChildren(crosshair);
  for (const { name, colour, points } of series) {
    const exact = points.includes(at) ? at : points.find(({ time }) => time === at.time);
    const point = exact ?? nearest(points, ({ x }) => Math.abs(x - at.x));
    if (!point || Math.abs(point.x - at.x) * width > NEAR_PX) continue;
    const dot = create("div", `chart-dot ${colour}`);
    Object.assign(dot.style, { left: `${point.x * 100}%`, bottom: `${point.y * 100}%` });
    layer.append(dot);
    const isSameDay = point.time.slice(0, 10) === at.time.slice(0, 10);
    const time = exact ? "" : create("small", "", point.time.slice(isSameDay ? 11 : 0));
    list.append(create("dt", colour, name), create("dd", "", time, point.value));
  }
  layer.append(tooltip);
  const left = at.x * width + (at.x < 0.5 ? TOOLTIP_GAP_PX : -TOOLTIP_GAP_PX - tooltip.offsetWidth);
  tooltip.style.left = `${Math.max(0, Math.min(left, width - tooltip.offsetWidth))}px`;
}

/**
 * Shades the part between two fractions of the width.
 * @param {HTMLElement} chart
 * @param {number} from
 * @param {number} to
 * @returns {void}
 */
export function showSelection(chart, from, to) {
  const selection = create("div", "chart-selection");
  Object.assign(selection.style, { left: `${Math.min(from, to) * 100}%`, width: `${Math.abs(to - from) * 100}%` });
  find(".chart-cursor", HTMLElement, chart).replaceChildren(selection);
}

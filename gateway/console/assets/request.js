// Requests to the console's server.

const LOGIN = "/console/login";

/**
 * Sends a GET, or a POST of `fields`. Opens the login page if the session has ended.
 * @param {string} url
 * @param {{ fields?: URLSearchParams, signal?: AbortSignal }} [options]
 * @returns {Promise<Response>} Rejects if the server cannot be reached, or if `signal` aborts the request.
 */
export async function request(url, { fields, signal } = {}) {
  const response = await fetch(url, {
    method: fields ? "POST" : "GET",
    headers: { "x-csrf-token": csrfToken(document) ?? "none" },
    body: fields ?? null,
    signal: signal ?? null,
  });
  if (response.status === 401 && location.pathname !== LOGIN) {
    location.assign(`${LOGIN}?${new URLSearchParams({ next: location.pathname + location.search })}`);
  }
  return response;
}

/**
 * @param {Document} page
 * @returns {string | null} Only the pages of a logged-in user have one.
 */
export function csrfToken(page) {
  return page.querySelector("meta[name=csrf-token]")?.getAttribute("content") ?? null;
}

/**
 * Whether the console rendered the body. Other bodies, such as a refusal in JSON, must be shown as text.
 * @param {Response} response
 * @returns {boolean}
 */
export function isMarkup(response) {
  return response.headers.get("content-type")?.startsWith("text/html") ?? false;
}

// The client of the console's HTTP API.

/** The server has answered with an error. Any other exception of a request means that the connection failed. */
class APIError extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** Moves the secret from the address to the tab's storage, so that it is not bookmarked and survives a reload. */
function takeSecret() {
  const fragment = new URLSearchParams(location.hash.slice(1));
  const secret = fragment.get("secret");
  if (secret === null) return;
  sessionStorage.setItem("secret", encodeURIComponent(secret)); // a header must be ASCII
  fragment.delete("secret");
  history.replaceState(history.state, "", `#${fragment}`);
}

function storedSecret() {
  return decodeURIComponent(sessionStorage.getItem("secret") ?? "");
}

/** Sends a GET, or a POST if there is a body. @param {string} path @param {{body?: object, signal?: AbortSignal}} options */
async function callAPI(path, { body, signal } = {}) {
  const headers = { Authorization: `Bearer ${sessionStorage.getItem("secret")}`, "Content-Type": "application/json" };
  const response = await fetch(`api/${path}`, { method: body ? "POST" : "GET", headers, signal, body: JSON.stringify(body) });
  if (!response.ok) throw new APIError(response.status, (await response.json()).error);
  return response;
}

/** @param {string} path @param {object} [body] */
async function fetchJSON(path, body) {
  return (await callAPI(path, { body })).json();
}

/** Yields the lines of the event stream in batches. @param {boolean} heartbeats @param {AbortSignal} [signal] */
async function* readEvents(heartbeats, signal) {
  const response = await callAPI(heartbeats ? "events?heartbeats" : "events", { signal });
  const reader = /** @type {ReadableStream} */ (response.body).pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const lines = (rest + chunk.value).split("\n");
    rest = lines.pop() ?? "";
    yield lines.map((line) => /** @type {StreamLine} */ (JSON.parse(line)));
  }
}

/** @param {unknown} error */
function describeError(error) {
  if (error instanceof APIError) return `${capitalize(error.message)}.`;
  return "The connection to the console is lost. Check that its command is still running.";
}

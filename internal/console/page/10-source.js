"use strict";

// The secret moves from the address to the tab's storage, so that it is not bookmarked and survives a reload.
function takeSecret() {
  const secret = new URLSearchParams(location.hash.slice(1)).get("secret");
  if (secret) {
    sessionStorage.setItem("secret", secret);
    history.replaceState(null, "", location.pathname);
  }
  return sessionStorage.getItem("secret");
}

// api sends a GET, or a POST if there is a body. It throws the server's error.
async function api(path, body) {
  const headers = { Authorization: `Bearer ${takeSecret()}`, "Content-Type": "application/json" };
  const response = await fetch(`/api/${path}`, body ? { method: "POST", headers, body: JSON.stringify(body) } : { headers });
  if (!response.ok) throw new Error((await response.json()).error);
  return response;
}

// jsonLines yields the values of a response in JSON Lines.
async function* jsonLines(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", chunk; !(chunk = await reader.read()).done; ) {
    const lines = (rest + chunk.value).split("\n");
    rest = lines.pop();
    yield* lines.map((line) => JSON.parse(line));
  }
}

function show(id, text) {
  document.getElementById(id).textContent = text;
}

async function main() {
  const embedded = JSON.parse(document.getElementById("recording")?.textContent ?? "null");
  const session = embedded?.session ?? (await (await api("session")).json());
  show("title", session.title);
  let events = embedded?.events;
  if (session.source === "playground") events = (await (await api("play", { actions: [], until: 1e6 })).json()).events;
  let count = 0;
  for await (const event of events ?? jsonLines(await api("events"))) {
    if (event.kind === "error") throw new Error(event.error);
    show("status", `${++count} events`);
  }
}

main().catch((error) => show("status", error.message));

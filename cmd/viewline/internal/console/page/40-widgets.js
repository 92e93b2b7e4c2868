// The elements that several screens share.

const ICONS = {
  play: "M5 3l8 5-8 5z",
  pause: "M5.5 3.5v9M10.5 3.5v9",
  previous: "M4 3.5v9M12 4L7 8l5 4z",
  next: "M12 3.5v9M4 4l5 4-5 4z",
  good: "M3.5 8.5l3 3 6-7",
  bad: "M4.5 4.5l7 7M11.5 4.5l-7 7",
  warn: "M8 3.5v5.5M8 12.3v.2",
  info: "M8 7.5v5M8 4v.2",
  wait: "M4.5 3.5h7l-7 9h7z",
  primary: "M3 12h10l.7-7-3.2 2.5L8 3.5l-2.5 4L2.3 5z",
  theme: "M8 2.5a5.5 5.5 0 100 11 5.5 5.5 0 000-11v11M8 5l2.5 3L8 11",
  logo: "M2 4l4 8 4-8M10 12h4",
};

/** @typedef {"good" | "warn" | "bad" | "info" | "wait" | "primary"} Tone Each has a color and an icon. */

/** @param {keyof typeof ICONS} name */
function icon(name) {
  return h("svg.icon", { viewBox: "0 0 16 16", "aria-hidden": true }, h("path", { d: ICONS[name] }));
}

/** @param {Tone} tone @param {string} text */
function badge(tone, text) {
  return h("span.badge", { class: tone }, icon(tone), text);
}

/** @param {unknown} content @param {() => void} onclick @param {Record<string, unknown>} props */
function button(content, onclick, props = {}) {
  return h("button", { type: "button", onclick, ...props }, content);
}

/** @template {string | number} T @param {string} label @param {T} value @param {[T, string][]} options @param {(value: T) => void} choose */
function dropdown(label, value, options, choose) {
  const onchange = (/** @type {Event} */ event) => choose(options[/** @type {HTMLSelectElement} */ (event.target).selectedIndex][0]);
  return h("select", { "aria-label": label, value, onchange }, options.map(([option, text]) => h("option", { value: option }, text)));
}

/** @template T @param {string} label @param {T} value @param {[T, string][]} options @param {(value: T) => void} choose */
function segmented(label, value, options, choose) {
  return h("div.segmented", { role: "group", "aria-label": label },
    options.map(([option, text]) => button(text, () => choose(option), { "aria-pressed": option === value })));
}

/** @param {string} title @param {{hint?: string, tools?: unknown}} options @param {...unknown} content */
function panel(title, { hint, tools }, ...content) {
  return h("section.panel", { key: title, "aria-label": title },
    h("header", h("div", h("h2", title), hint && h("p.hint", hint)), tools), content);
}

/** The answer to a screen's main question. @param {Tone} tone @param {unknown} title @param {...unknown} content */
function headline(tone, title, ...content) {
  return h("section.headline", { class: tone }, h("span.emblem", icon(tone)), h("div.words", h("h1", title), content));
}

/** @param {Tone} tone @param {...unknown} content */
function notice(tone, ...content) {
  return h("div.notice", { class: tone, role: tone === "bad" ? "alert" : undefined }, icon(tone), h("div", content));
}

/** @param {string} text */
function empty(text) {
  return h("p.empty", text);
}

/** The headline of a screen that has no events to show. @param {Frame} frame @param {string} what @param {string} when they appear */
function emptyHeadline({ summary }, what, when) {
  if (summary?.errors?.trace) return headline("info", `The ${what} cannot be shown`, h("p.lead", "They come from the trace of events, which is not available."));
  const earlier = isLive() && h("p.hint", "Tracing starts when the page opens, so earlier work is not shown.");
  return headline("info", `No ${what} were traced up to this time`, h("p.lead", when), earlier);
}

/** @param {PanelError | undefined} error @param {string} what */
function panelError(error, what) {
  return error && notice("warn", `${error.denied ? `You may not see ${what}` : `Some ${what} are missing`}: ${error.text}.`);
}

/** Draws content that depends on its own width, which is measured after the first drawing. @param {string} id @param {(width: number) => unknown} draw */
function sized(id, draw) {
  return h("div.sized", { "data-sized": id }, draw(Math.max(200, ui.widths.get(id) ?? 0)));
}

/** The props of a list that is one tab stop. The arrow keys move among its elements with ITEM. @param {string} label */
function listProps(label) {
  return { tabindex: 0, role: "group", "aria-label": `${label}; use the arrow keys`, "data-list": "" };
}

const ITEM = { tabindex: -1, "data-item": "" };

/** Draws the first items, and a button for the others. @template T @param {string} noun @param {T[]} items @param {number} most @param {(items: T[]) => unknown} draw */
function expandable(noun, items, most, draw) {
  const expanded = ui.expanded.has(noun);
  const toggle = () => void (ui.expanded.delete(noun) || ui.expanded.add(noun));
  return [
    draw(expanded ? items : items.slice(0, most)),
    items.length > most && button(expanded ? "Show fewer" : `Show ${plural(items.length - most, `more ${noun}`)}`, toggle, { class: "more", "aria-expanded": expanded }),
  ];
}

/** A heading that starts with # is that of a numeric column. @param {string[]} headings @param {unknown[][]} rows */
function table(headings, rows) {
  const labels = headings.map((text) => text.replace(/^#/, ""));
  const props = headings.map((text, i) => ({ class: text.startsWith("#") && "number", "data-label": labels[i] }));
  return h("table",
    h("thead", h("tr", labels.map((text, i) => h("th", props[i], text)))),
    h("tbody", rows.map((row) => h("tr", row.map((cell, i) => h("td", props[i], cell))))));
}

/** @param {string} health */
function healthLabel(health) {
  /** @type {Record<string, [Tone, string]>} */
  const labels = { whole: ["good", "Healthy"], reduced: ["warn", "Degraded"], waiting: ["wait", "No primary"], down: ["bad", "Unavailable"] };
  return labels[health] ?? ["info", "Not known"];
}

/** Returns what is unusual about a group, apart from its health. @param {Group} group */
function groupNotes({ replicas, wanted = 0, note }) {
  return [...(replicas.length < wanted ? [`${replicas.length} of ${wanted} replicas`] : []), ...(note ? [note] : [])];
}

/** @param {Group} group */
function groupBadges(group) {
  return groupNotes(group).map((note) => badge(note === group.note ? "info" : "warn", note));
}

/** @param {string} role a result of roleOf @returns {Tone | undefined} */
function roleTone(role) {
  if (role === "primary") return "primary";
  if (["backup", "witness", "learner"].includes(role)) return undefined;
  return ["crashed", "no response", "cut off", "stopped"].includes(role) ? "bad" : "warn";
}

/** Returns the class of an event's mark: a change, a fault, or the end of a fault. @param {TraceEvent} e */
function markOf({ fault }) {
  if (!fault) return "change";
  return ["restart", "reconnect", "resume", "heal", "release", "deliver"].includes(fault.type) ? "repair" : "fault";
}

/** @param {string} role */
function roleBadge(role) {
  const tone = roleTone(role);
  return tone ? badge(tone, role) : h("span.badge", role);
}

/**
 * A row of a sequence diagram is an arrow between two lanes, or a note on one lane, or on none if from is -1.
 * @typedef {{key: string | number, event: TraceEvent, time: number, from: number, to?: number, label: string, style?: string | false}} SequenceRow
 */

/** Each message has a row of its own, so labels cannot collide, and clock skew cannot make an arrow point back in time.
 * @param {string} label @param {string[]} lanes @param {SequenceRow[]} rows */
function sequenceDiagram(label, lanes, rows) {
  const center = (/** @type {number} */ lane) => (lane < 0 ? 0.5 : (lane + 0.5) / lanes.length);
  const lifelines = lanes.map((_, lane) => h("i.lifeline", { css: { left: percent(center(lane)) } }));
  const drawRow = (/** @type {SequenceRow} */ { key, event, time, from, to, label, style }) => {
    const [a, b] = [center(from), center(to ?? from)];
    const props = { ...ITEM, key, class: `row ${style || ""}`, "aria-current": ui.event !== undefined && [event, event.peer].includes(ui.event) };
    const spoken = to === undefined ? `${lanes[from] ?? ""} ${label}` : `${lanes[from]} to ${lanes[to]}: ${label}`;
    return button([
      h("time", formatTime(time)),
      h("span.track", lifelines,
        h("span.caption", h(to === undefined ? "span.note" : "span", label), h("i", { css: { width: percent(Math.abs(a + b - 1)), order: a + b > 1 ? -1 : 1 } })),
        to !== undefined && h("i.arrow", { class: b < a && "left", css: { left: percent(Math.min(a, b)), width: percent(Math.abs(a - b)) } })),
    ], () => selectEvent(event), { ...props, "aria-label": spoken });
  };
  return h("div.sequence", h("div.lanes", lanes.map((lane) => h("span", h("b", lane)))), h("div", listProps(label), rows.map(drawRow)));
}

/** Reports whether a node has cut a key, and added a hash; see trace.Key. @param {string} key */
function isCut(key) {
  return /…[0-9a-f]{12}$/.test(key) && new TextEncoder().encode(key).length > CUT_KEY_BYTES_MIN;
}

/** Returns the text of a key, in which the hash of a cut one cannot be taken for its end. @param {string} key */
function keyText(key, hasHash = isCut(key)) {
  if (!hasHash) return key;
  const end = key.lastIndexOf("…") + 1;
  return [key.slice(0, end), h("span.hint", { title: "The key is longer. This is a hash of it." }, ` (hash ${key.slice(end)})`)];
}

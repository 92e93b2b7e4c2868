// A minimal virtual DOM. Updating elements in place keeps the focus, the scroll position and typed text while events arrive.
// Strings only ever become text nodes or attribute values, never markup.

const SVG_TAGS = new Set(["svg", "g", "path", "circle", "rect", "line", "text", "title"]);

class VNode {
  /** @param {string} selector @param {Record<string, unknown>} props @param {(VNode | string)[]} children */
  constructor(selector, props, children) {
    this.selector = selector;
    this.props = props;
    this.children = children;
  }
}

/**
 * Describes an element, such as h("p.note", {title}, "text"). The optional props are attributes, on... handlers, `key`, which
 * identifies the element among its siblings, and `css`. Children may be nested arrays; false, null and undefined are left out.
 * @param {string} selector a tag and its classes
 * @param {...unknown} children
 */
function h(selector, ...children) {
  const first = children[0];
  const hasProps = typeof first === "object" && first?.constructor === Object;
  const props = /** @type {Record<string, unknown>} */ (hasProps ? children.shift() : {});
  const present = children.flat(8).filter((child) => child !== false && child !== "" && child !== null && child !== undefined);
  return new VNode(selector, props, present.map((child) => (child instanceof VNode ? child : String(child))));
}

/** @type {WeakMap<Node, {key: string, props: Record<string, unknown>}>} */
const rendered = new WeakMap();

/** Makes the children of an element match a description. @param {Element} parent @param {(VNode | string)[]} children */
function patch(parent, children) {
  const occurrences = new Map();
  const keys = children.map((child) => {
    const key = typeof child === "string" ? "" : `${child.selector} ${child.props.key ?? ""}`;
    occurrences.set(key, (occurrences.get(key) ?? 0) + 1);
    return `${key} ${occurrences.get(key)}`;
  });
  const wanted = new Set(keys);
  /** @type {Map<string, ChildNode>} */
  const kept = new Map();
  for (const node of [...parent.childNodes]) {
    const key = rendered.get(node)?.key ?? "";
    if (wanted.has(key)) kept.set(key, node);
    else node.remove();
  }
  let next = parent.firstChild;
  children.forEach((child, i) => {
    const node = kept.get(keys[i]) ?? createNode(child);
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
    rendered.set(node, { key: keys[i], props: updateNode(node, child) });
  });
}

/** @param {VNode | string} child */
function createNode(child) {
  if (typeof child === "string") return document.createTextNode(child);
  const tag = child.selector.split(".")[0];
  return SVG_TAGS.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
}

/** Returns the props that it has applied. @param {Node} node @param {VNode | string} child */
function updateNode(node, child) {
  if (typeof child === "string") {
    if (node.nodeValue !== child) node.nodeValue = child;
    return {};
  }
  const element = /** @type {HTMLInputElement} */ (node);
  const before = rendered.get(node)?.props ?? {};
  /** @type {Record<string, unknown>} */
  const props = { ...child.props, class: [...child.selector.split(".").slice(1), child.props.class].filter(Boolean).join(" ") || undefined };
  for (const name of Object.keys({ ...before, ...props })) {
    const value = props[name];
    if (value === before[name] || name === "key" || name === "value") continue;
    if (name.startsWith("on") || name === "checked") Reflect.set(element, name, value);
    else if (name === "css") Object.assign(element.style, value); // the content security policy blocks the style attribute
    else if (value === undefined || (value === false && !name.startsWith("aria-"))) element.removeAttribute(name);
    else element.setAttribute(name, String(value));
  }
  patch(element, child.children);
  if ("value" in props && element.value !== String(props.value)) element.value = String(props.value); // a select needs its options first
  return props;
}

/** Returns the input or select that an event comes from. @param {Event} event */
function inputOf(event) {
  return /** @type {HTMLInputElement} */ (event.target);
}

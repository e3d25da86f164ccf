// Build elements and merge them into the page. Strings always become text nodes, never markup.

/** Create an HTML element. Attributes and children that are null or false are omitted. */
export function h(tag, attributes, ...children) {
  return populate(document.createElement(tag), attributes, children);
}

/** Create an SVG element, like `h`. */
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  return populate(element, attributes, children);
}

function populate(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (isPresent(value)) element.setAttribute(name, value);
  }
  element.append(...children.flat(Infinity).filter(isPresent));
  return element;
}

function isPresent(value) {
  return value !== null && value !== undefined && value !== false;
}

/**
 * Make the contents of `parent` equal to `children`, changing only what differs.
 *
 * Existing elements are reused, matched by `data-key` or else by tag and order. That preserves
 * focus, text selection, scroll positions, typed text and open `<details>` across live updates.
 */
export function update(parent, ...children) {
  mergeChildren(parent, h("div", {}, children));
}

function mergeChildren(parent, template) {
  const unused = new Map();
  for (const child of parent.childNodes) {
    const key = keyOf(child);
    if (!unused.has(key)) unused.set(key, []);
    unused.get(key).push(child);
  }
  const children = [...template.childNodes].map((wanted) => {
    const existing = unused.get(keyOf(wanted))?.shift();
    return existing ? mergeNode(existing, wanted) : wanted;
  });
  for (const child of [...unused.values()].flat()) child.remove();

  let position = parent.firstChild;
  for (const child of children) {
    // Moving an element drops its focus and selection, so its siblings move around it instead.
    if (child === position || isInUse(child)) position = child.nextSibling;
    else parent.insertBefore(child, position);
  }
}

function keyOf(node) {
  return `${node.nodeName} ${node.dataset?.key ?? ""}`;
}

function isInUse(node) {
  const selection = getSelection();
  return node.contains(selection.isCollapsed ? document.activeElement : selection.anchorNode);
}

function mergeNode(existing, wanted) {
  if (existing.isEqualNode(wanted)) return existing;
  if (existing.nodeType === Node.TEXT_NODE) {
    existing.data = wanted.data;
    return existing;
  }
  for (const name of existing.getAttributeNames()) {
    if (name !== "open" && !wanted.hasAttribute(name)) existing.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (existing.getAttribute(name) !== value) existing.setAttribute(name, value);
  }
  mergeChildren(existing, wanted);
  return existing;
}

/** The element outside the dialog that last had the focus, and its ancestors. */
let focusPath = [];

document.addEventListener("focusin", (event) => {
  if (!event.target.closest("dialog")) focusPath = event.composedPath().filter((node) => node instanceof Element);
});

/** If an update has removed the focused element, focus the nearest button that is left. */
export function recoverFocus() {
  if (document.activeElement !== document.body || focusPath[0]?.isConnected) return;
  const ancestor = focusPath.find((element) => element.isConnected && element.querySelector("button"));
  ancestor?.querySelector("button").focus({ preventScroll: true });
}

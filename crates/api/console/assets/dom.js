// Describes elements, and updates the document in place, so that a refresh keeps the focus, the selection and the scroll position.
//
// Invariant: a string always becomes a text node or an attribute's value. Nothing is parsed as markup.

/**
 * @typedef {{ tag: string, props: Record<string, any>, children: View[] }} Description
 * @typedef {Description | string | number | false | null | undefined} Leaf
 * @typedef {Leaf | Views} View
 * @typedef {View[]} Views
 */

/** These are assigned to the element, as are event handlers. Everything else is an attribute. */
const PROPERTIES = new Set(["value", "model"]);

/** @type {WeakMap<Node, Description>} */
const rendered = new WeakMap();

/**
 * Describes an element. It is replaced instead of updated when the property `key` changes.
 * @param {string} selector A tag with any classes, such as `span.badge.good`.
 * @param {Description["props"]} props
 * @param {View[]} children
 * @returns {Description}
 */
export function h(selector, props = {}, ...children) {
  const [tag, ...classes] = selector.split(".");
  return { tag, props: { ...props, class: [...classes, props.class || ""].join(" ").trim() || null }, children };
}

/**
 * Makes the children of `parent` match a view. An absent child keeps its position, so that its siblings are not replaced.
 * @param {Element} parent
 * @param {View} view
 */
export function render(parent, view) {
  const leaves = flatten(view);
  const nodes = [...parent.childNodes];
  leaves.forEach((leaf, index) => {
    const old = nodes.at(index);
    const node =
      leaf && typeof leaf === "object" ? updateElement(old, leaf) : updateText(old, leaf === 0 ? "0" : `${leaf || ""}`);
    if (!old) parent.append(node);
    else if (old !== node) old.replaceWith(node);
  });
  nodes.slice(leaves.length).forEach((node) => node.remove());
}

/** @param {string} id */
export function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/** @type {(view: View) => Leaf[]} */
function flatten(view) {
  return Array.isArray(view) ? view.flatMap(flatten) : [view];
}

/** @type {(old: Node | undefined, text: string) => Node} */
function updateText(old, text) {
  return old instanceof Text && old.data === text ? old : new Text(text);
}

/** @type {(old: Node | undefined, next: Description) => Node} */
function updateElement(old, next) {
  const previous = old && rendered.get(old);
  const isKept = old instanceof HTMLElement && previous?.tag === next.tag && previous.props.key === next.props.key;
  const element = isKept ? old : document.createElement(next.tag);
  const before = isKept ? previous.props : {};
  // A custom element owns its children. A `select` needs its options before it gets its value.
  if (!next.tag.includes("-")) render(element, next.children);
  for (const name of Object.keys({ ...before, ...next.props })) {
    if (name !== "key" && before[name] !== next.props[name]) assign(element, name, next.props[name]);
  }
  rendered.set(element, next);
  return element;
}

/** @type {(element: HTMLElement, name: string, value: any) => void} */
function assign(element, name, value) {
  if (PROPERTIES.has(name) || name.startsWith("on")) {
    // Assigning an input its own value would interrupt the user's typing.
    if (Reflect.get(element, name) !== value) Reflect.set(element, name, value ?? null);
  } else if (name === "style") {
    // The content security policy forbids the attribute, but not the object model.
    element.style.cssText = value ?? "";
  } else if (value == null || value === false) {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, value === true ? "" : value);
  }
}

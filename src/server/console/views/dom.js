// Builds elements, and updates them in place so that live data does not take the focus or the selection away.
//
// Invariant: a string becomes a text node or an attribute value, never markup.

const HANDLERS = ["onclick", "onchange", "oninput", "onsubmit"];

/** An HTML element. Attributes and children that are `false`, `null` or `undefined` are left out; arrays are flattened. */
export function h(tag, attributes, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/** Makes the children of `parent` equal to `children`, keeping the nodes that it can. Not for fields that hold a person's input. */
export function patch(parent, children) {
  const wanted = nodesOf([children]);
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
  const present = [...parent.childNodes];
  wanted.forEach((node, index) => (present[index] ? update(present[index], node) : parent.append(node)));
}

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (HANDLERS.includes(name)) element[name] = value;
    else if (isPresent(value)) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...nodesOf(children));
  return element;
}

function update(present, wanted) {
  if (present.nodeName !== wanted.nodeName) return present.replaceWith(wanted);
  if (present instanceof Text) {
    if (present.data !== wanted.data) present.data = wanted.data;
    return;
  }
  for (const name of present.getAttributeNames()) {
    // Whether a `details` element is open is the reader's choice.
    if (!wanted.hasAttribute(name) && name !== "open") present.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (present.getAttribute(name) !== value) present.setAttribute(name, value);
  }
  for (const name of HANDLERS) present[name] = wanted[name];
  patch(present, [...wanted.childNodes]);
}

function nodesOf(children) {
  const present = children.flat(Infinity).filter((child) => isPresent(child) && child !== "");
  return present.map((child) => (child instanceof Node ? child : new Text(child)));
}

function isPresent(value) {
  return value !== undefined && value !== null && value !== false;
}

// Characters such as U+202E reorder the text around them. Users' text reaches most pages, in errors, keys and tags,
// so these characters are escaped where elements are created. The value of a form field has to be read back, so
// TextInput and the editor of states escape it themselves.

import { type ComponentChildren, options } from "preact";
import { escapeBidi } from "./entities/verbatim";

/** The attributes that are shown or read aloud. */
const TEXT_ATTRIBUTES = ["title", "placeholder", "alt", "aria-label", "aria-description", "aria-valuetext"];

function escaped(children: ComponentChildren): ComponentChildren {
  if (typeof children === "string") return escapeBidi(children);
  return Array.isArray(children) ? children.map(escaped) : children;
}

export function escapeBidiInAllText(): void {
  const previous = options.vnode;
  options.vnode = (vnode) => {
    if (vnode.props.children) vnode.props.children = escaped(vnode.props.children);
    if (typeof vnode.type === "string") {
      const attributes: Record<string, unknown> = vnode.props;
      for (const name of TEXT_ATTRIBUTES) {
        const text = attributes[name];
        if (typeof text === "string") attributes[name] = escapeBidi(text);
      }
    }
    previous?.(vnode);
  };
}

// Characters such as U+202E reorder the text around them. Users' text reaches most pages, in errors, keys and tags,
// so these characters are escaped where elements are created. The values of form fields are left alone.

import { type ComponentChildren, options } from "preact";
import { escapeBidi } from "./entities/verbatim";

function escaped(children: ComponentChildren): ComponentChildren {
  if (typeof children === "string") return escapeBidi(children);
  return Array.isArray(children) ? children.map(escaped) : children;
}

export function escapeBidiInAllText(): void {
  const previous = options.vnode;
  options.vnode = (vnode) => {
    if (vnode.props.children) vnode.props.children = escaped(vnode.props.children);
    previous?.(vnode);
  };
}

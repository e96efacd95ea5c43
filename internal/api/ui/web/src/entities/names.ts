// How entities are named on the page and in paths. An ID is 1 to 1,024 arbitrary bytes.

import { url } from "../api";
import type { EntityName, ShardedType } from "../views";

const LONGEST_ID = 80;

export const isDurable = (type: ShardedType): boolean => type.persistence !== "memory" && !type.workers;

export const entityOf = (type: string, id: string): EntityName => ({ type, id, escapedId: encodeURIComponent(id) });

/** fullId is the escaped ID if the plain one is not UTF-8, or has characters that cannot be seen. */
export function fullId({ id, escapedId }: EntityName): string {
  return /[\p{Cc}\p{Cf}\ufffd]|^\s|\s$/u.test(id) ? escapedId : id;
}

export function shortId(entity: EntityName): string {
  const characters = [...fullId(entity)];
  return characters.slice(0, LONGEST_ID).join("") + (characters.length > LONGEST_ID ? "…" : "");
}

/** A browser resolves the segments "." and "..", even if they are escaped, and would request another route. */
export const isAddressable = ({ id }: EntityName): boolean => id !== "." && id !== "..";

export const pathOf = ({ type, escapedId }: EntityName): string => url`entities/${type}/` + escapedId;

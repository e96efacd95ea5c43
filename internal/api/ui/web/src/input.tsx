// Text fields that show the characters that reorder text as escapes, while their value keeps the characters.

import { useState } from "preact/hooks";
import { usePage } from "./cluster";
import { escapeBidi, unescapeBidiInText } from "./entities/verbatim";
import { setQuery } from "./route";

/** useQuery keeps a text in a parameter of the page's URL. */
export function useQuery(name: string): [value: string, change: (value: string) => void] {
  const { route } = usePage();
  return [route.query.get(name) ?? "", (value) => setQuery(route, name, value)];
}

/** matches reports whether each word of a search is in one of the texts, in any case. */
export function matches(search: string, texts: string[]): boolean {
  const all = texts.join(" ").toLowerCase();
  const words = search.toLowerCase().split(/\s+/);
  return words.every((word) => all.includes(word));
}

interface TextInputProps {
  label: string;
  placeholder?: string;
  value: string;
  change(value: string): void;
}

export function TextInput({ label, placeholder = label, value, change }: TextInputProps) {
  return (
    <input
      aria-label={label}
      placeholder={placeholder}
      value={escapeBidi(value)}
      onInput={(e) => change(unescapeBidiInText(e.currentTarget.value, value))}
    />
  );
}

/** TextField is a TextInput with a visible label, for a form that is read as FormData. */
export function TextField(props: { name: string; label: string; placeholder: string; initial?: string | null }) {
  const { name, label, placeholder, initial } = props;
  const [edited, change] = useState<string | undefined>(undefined);
  const value = edited ?? initial ?? "";
  return (
    <label>
      {label} <TextInput label={label} placeholder={placeholder} value={value} change={change} />
      <input type="hidden" name={name} value={value} />
    </label>
  );
}

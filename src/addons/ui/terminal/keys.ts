/** Parses terminal input into keys. */

export type KeyName =
  | "up"
  | "down"
  | "left"
  | "right"
  | "page-up"
  | "page-down"
  | "home"
  | "end"
  | "enter"
  | "tab"
  | "escape"
  | "backspace"
  | "erase-line"
  | "redraw"
  | "interrupt"
  | "suspend";

export type Input =
  /** A KeyName, or one character. */
  | { readonly kind: "key"; readonly key: string }
  /** Pasted text is never treated as keys, so an accidental paste cannot restart anything. */
  | { readonly kind: "paste"; readonly text: string }
  /** The terminal has displayed all output that preceded a `receiptRequest`. */
  | { readonly kind: "receipt" };

const esc = "\u001b";

/** The ECMA-48 device status report request, to which a terminal responds with `ESC [ 0 n`. */
export const receiptRequest = `${esc}[5n`;

const controls: Readonly<Record<string, KeyName>> = {
  "\r": "enter",
  "\n": "enter",
  "\t": "tab",
  "\u007f": "backspace",
  "\b": "backspace",
  "\u0002": "page-up",
  "\u0003": "interrupt",
  "\u0006": "page-down",
  "\u000c": "redraw",
  "\u0015": "erase-line",
  "\u001a": "suspend",
};

/**
 * Key names, indexed by the final character of the key's escape sequence. If that character is `~`, the index
 * starts with the sequence's first parameter. Shift and Ctrl are ignored.
 */
const sequences: Readonly<Record<string, KeyName>> = {
  A: "up",
  B: "down",
  C: "right",
  D: "left",
  H: "home",
  F: "end",
  M: "enter",
  "1~": "home",
  "4~": "end",
  "5~": "page-up",
  "6~": "page-down",
  "7~": "home",
  "8~": "end",
};

/** Matches the part of a sequence after ESC. The Linux console sends its function keys with two brackets. */
const escapeSequence = /^(?:\[\[|O|\[([0-?]*)[ -/]*)([@-~])/;
const begunSequence = /^(?:\[\[|O|\[[0-?]{0,32})?$/;
const pasteEnd = `${esc}[201~`;
const pasteLengthMax = 1_000;

export class KeyReader {
  readonly #decoder = new TextDecoder();
  #rest = "";
  #pasted: string | undefined;

  /**
   * Whether the buffered input is ambiguous. Escape and an arrow key begin with the same byte, so the caller
   * must call `pause` if no more input arrives soon.
   */
  get isUndecided(): boolean {
    return this.#rest !== "" && this.#pasted === undefined;
  }

  read(bytes: Uint8Array): readonly Input[] {
    this.#rest += this.#decoder.decode(bytes, { stream: true });
    const inputs: Input[] = [];
    while (this.#rest !== "") {
      const length = this.#pasted === undefined ? this.#takeKey(inputs) : this.#takePaste(inputs);
      if (length === 0) break;
      this.#rest = this.#rest.slice(length);
    }
    return inputs;
  }

  /**
   * Turns a buffered lone ESC byte into the Escape key. A longer partial escape sequence stays buffered,
   * because a slow connection may deliver the rest later.
   */
  pause(): readonly Input[] {
    if (this.#rest !== esc || this.#pasted !== undefined) return [];
    this.#rest = "";
    return [{ kind: "key", key: "escape" }];
  }

  /** Parses one key. Returns the number of characters consumed, or 0 if more input is needed. */
  #takeKey(inputs: Input[]): number {
    const [first = ""] = this.#rest;
    if (first !== esc) {
      const key = controls[first] ?? (first < " " ? undefined : first);
      if (key !== undefined) inputs.push({ kind: "key", key });
      return first.length;
    }
    const after = this.#rest.slice(1);
    if (begunSequence.test(after)) return 0;
    const [matched, numbers = "", last = ""] = escapeSequence.exec(after) ?? [];
    if (matched === undefined) {
      inputs.push({ kind: "key", key: "escape" });
      return 1;
    }
    const key = sequences[last === "~" ? `${numbers.split(";")[0]}~` : last];
    if (matched === "[200~") this.#pasted = "";
    else if (last === "n") inputs.push({ kind: "receipt" });
    else if (key !== undefined && !matched.startsWith("[[")) inputs.push({ kind: "key", key });
    return 1 + matched.length;
  }

  #takePaste(inputs: Input[]): number {
    const end = this.#rest.indexOf(pasteEnd);
    // Keep the last characters, because they may be the start of the paste end marker.
    const length = end < 0 ? Math.max(0, this.#rest.length - pasteEnd.length + 1) : end;
    const text = `${this.#pasted}${this.#rest.slice(0, length)}`.slice(0, pasteLengthMax);
    this.#pasted = end < 0 ? text : undefined;
    if (end < 0) return length;
    inputs.push({ kind: "paste", text });
    return end + pasteEnd.length;
  }
}

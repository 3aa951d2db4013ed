/** What a terminal sends, as keys. */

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
  /** Never taken for keys: a text that is pasted by mistake must not restart anything. */
  | { readonly kind: "paste"; readonly text: string }
  /** The terminal has shown all that came before a `receiptRequest`. */
  | { readonly kind: "receipt" };

const esc = "\u001b";

/** ECMA-48's device status report, which a terminal answers with `ESC [ 0 n`. */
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

/** By the last character of a sequence, with its first number where that is `~`. Shift and Ctrl change nothing. */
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

/** What follows ESC. The Linux console sends its function keys with two brackets. */
const wholeSequence = /^(?:\[\[|O|\[([0-?]*)[ -/]*)([@-~])/;
const begunSequence = /^(?:\[\[|O|\[[0-?]{0,32})?$/;
const pasteEnd = `${esc}[201~`;
const pasteLengthMax = 1_000;

export class KeyReader {
  readonly #decoder = new TextDecoder();
  #rest = "";
  #pasted: string | undefined;

  /** Escape and the first byte of an arrow are the same: only a pause tells them apart, after which `pause` is called. */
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

  /** The beginning of a longer sequence stays: a slow line brings the rest later. */
  pause(): readonly Input[] {
    if (this.#rest !== esc || this.#pasted !== undefined) return [];
    this.#rest = "";
    return [{ kind: "key", key: "escape" }];
  }

  /** How much of the rest is used; 0: more has to come. */
  #takeKey(inputs: Input[]): number {
    const [first = ""] = this.#rest;
    if (first !== esc) {
      const key = controls[first] ?? (first < " " ? undefined : first);
      if (key !== undefined) inputs.push({ kind: "key", key });
      return first.length;
    }
    const after = this.#rest.slice(1);
    if (begunSequence.test(after)) return 0;
    const [whole, numbers = "", last = ""] = wholeSequence.exec(after) ?? [];
    if (whole === undefined) {
      inputs.push({ kind: "key", key: "escape" });
      return 1;
    }
    const key = sequences[last === "~" ? `${numbers.split(";")[0]}~` : last];
    if (whole === "[200~") this.#pasted = "";
    else if (last === "n") inputs.push({ kind: "receipt" });
    else if (key !== undefined && !whole.startsWith("[[")) inputs.push({ kind: "key", key });
    return 1 + whole.length;
  }

  #takePaste(inputs: Input[]): number {
    const end = this.#rest.indexOf(pasteEnd);
    // The last characters may be the beginning of the end.
    const length = end < 0 ? Math.max(0, this.#rest.length - pasteEnd.length + 1) : end;
    const text = `${this.#pasted}${this.#rest.slice(0, length)}`.slice(0, pasteLengthMax);
    this.#pasted = end < 0 ? text : undefined;
    if (end < 0) return length;
    inputs.push({ kind: "paste", text });
    return end + pasteEnd.length;
  }
}

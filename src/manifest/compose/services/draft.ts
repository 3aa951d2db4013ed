/**
 * Builds a manifest from a Compose service, and remembers where each field came from, so that validation
 * errors can point into the Compose file.
 */
import type { PathKey } from "../../field-path.ts";
import type { Fault, SourceDocument } from "../../yaml/source.ts";
import type { Written } from "../../schemas/text-schemas.ts";
import type { Report } from "../files/report.ts";
import { placeOf } from "../../yaml/tree.ts";
import type { Tree } from "../files/tree.ts";

export interface DraftValue {
  readonly value: Written;
  readonly from: Tree;
}

export class Draft {
  readonly #fields: Record<string, Written> = {};
  readonly #origins = new Map<string, Tree>();
  /** Maps each position returned by `document()` back to its source. */
  readonly #sourceByPlace = new Map<string, Tree>();
  readonly #root: Tree;

  constructor(root: Tree) {
    this.#root = root;
  }

  set(field: string, value: Written, from: Tree): void {
    this.#fields[field] = value;
    this.#origins.set(keyOf([field]), from);
  }

  update(field: string, change: (value: Written) => Written): void {
    const value = this.#fields[field];
    if (value !== undefined) this.#fields[field] = change(value);
  }

  delete(field: string): void {
    Reflect.deleteProperty(this.#fields, field);
  }

  setList(field: string, items: readonly DraftValue[]): void {
    const [first] = items;
    if (first === undefined) return;
    this.set(
      field,
      items.map(({ value }) => value),
      first.from,
    );
    items.forEach(({ from }, index) => this.#origins.set(keyOf([field, index]), from));
  }

  setMap(field: string, members: ReadonlyMap<string, DraftValue>): void {
    const [first] = members.values();
    if (first === undefined) return;
    this.set(field, Object.fromEntries([...members].map(([name, { value }]) => [name, value])), first.from);
    for (const [name, { from }] of members) this.#origins.set(keyOf([field, name]), from);
  }

  /**
   * Returns the draft as a document for the manifest schema, with positions that point into the Compose file.
   */
  document(): SourceDocument {
    return {
      value: this.#fields,
      place: (path) => {
        const from = this.#originOf(path);
        const place = placeOf(from.at);
        this.#sourceByPlace.set(placeKey(place), from);
        return place;
      },
    };
  }

  /** Reports the errors that the schema found in `document()`. */
  reportErrors(faults: readonly Fault[], report: Report): void {
    for (const fault of faults)
      report.refuse(this.#sourceByPlace.get(placeKey(fault))?.at ?? fault, fault.message);
  }

  #originOf(path: readonly PathKey[]): Tree {
    for (let length = path.length; length > 0; length -= 1) {
      const from = this.#origins.get(keyOf(path.slice(0, length)));
      if (from !== undefined) return from;
    }
    return this.#root;
  }
}

function keyOf(path: readonly PathKey[]): string {
  return JSON.stringify(path);
}

function placeKey({ file, line, column, path }: Omit<Fault, "message">): string {
  return JSON.stringify([file, line, column, path]);
}

/**
 * The data of the simulated database, which uses shadow paging. A transaction writes a page to the unused one
 * of its two files and flushes, and then writes its ID to the file `head` and flushes again. The pages and the
 * head are in different volumes.
 */

export const volumes = ["data", "wal"] as const;
export type Volume = (typeof volumes)[number];

/** Returns a file's content, or the empty string if the file is missing. */
export type ReadFile = (volume: Volume, file: string) => string;

export interface Transaction {
  readonly id: number;
  readonly parent?: Transaction;
  /** The content of the files in `data` that are in use after this transaction. */
  readonly pages: ReadonlyMap<string, string>;
}

export const emptyDatabase: Transaction = { id: 0, pages: new Map() };

export function includes(head: Transaction, earlier: Transaction): boolean {
  let at: Transaction | undefined = head;
  while (at !== undefined && at.id > earlier.id) at = at.parent;
  return at === earlier;
}

/** Every transaction that any writer has begun. */
export class Transactions {
  readonly #byId = [emptyDatabase];

  /** Returns a new transaction, and the file to which it writes its ID. */
  begin(parent: Transaction, page: number): { readonly transaction: Transaction; readonly file: string } {
    const id = this.#byId.length;
    const pages = new Map(parent.pages);
    const file = pages.delete(`a${page}`) ? `b${page}` : `a${page}`;
    pages.delete(`b${page}`);
    const transaction = { id, parent, pages: pages.set(file, String(id)) };
    this.#byId.push(transaction);
    return { transaction, file };
  }

  /** Returns the last transaction in the files, or undefined if no crash could have left them so. */
  recover(read: ReadFile): Transaction | undefined {
    const head = this.#byId[Number(read("wal", "head"))];
    return [...(head?.pages ?? [])].every(([file, content]) => read("data", file) === content)
      ? head
      : undefined;
  }
}

/** A table whose column headers only screen readers get. On a phone, the cells of a row wrap like words. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { More } from "./widgets.tsx";

interface Props<Item> {
  readonly heads: readonly string[];
  readonly items: readonly Item[];
  /** The number of rows shown initially. */
  readonly few?: number;
  readonly children: (item: Item, at: number) => ComponentChildren;
}

export function Table<Item>({ heads, items, few = 12, children }: Props<Item>) {
  const [isAll, setAll] = useState(false);
  if (items.length === 0) return null;
  return (
    <>
      <table class="plain">
        <thead>
          <tr>
            {heads.map((head) => (
              <th key={head} scope="col">
                <span class="unseen">{head}</span>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>{items.slice(0, isAll ? undefined : few).map(children)}</tbody>
      </table>
      <More count={items.length} few={few} isAll={isAll} onChange={setAll} />
    </>
  );
}

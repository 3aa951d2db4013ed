/** The identity and the order of the items in a merged list. */
import { listAt, valueAt } from "../schema/json.ts";
import { childField, type Field } from "../schema/type-table.ts";
import { isMap } from "../../model/is-map.ts";

/** Returns the values of an item's `keys` as text. An omitted key counts as its default, such as a port's protocol. */
export function itemKey(item: unknown, keys: readonly string[], field: Field | undefined): string {
  return JSON.stringify(
    isMap(item) ? keys.map((key) => valueAt(item, key) || childField(field, key)?.default) : item,
  );
}

/** Returns a list's items by a unique ID. Items with equal keys are distinguished by their order. */
export function itemsById(
  list: unknown,
  field: Field | undefined,
  keys: readonly string[] = field?.listKeys ?? [],
): Map<string, unknown> {
  const counts = new Map<string, number>();
  return new Map(
    listAt(list).map((item) => {
      const key = itemKey(item, keys, field);
      counts.set(key, (counts.get(key) ?? 0) + 1);
      return [`${key} ${counts.get(key)}`, item];
    }),
  );
}

/** Orders IDs as a strategic patch does: an unsent item goes before the first sent item that it preceded. */
export function strategicOrder(live: readonly string[], sent: readonly string[]): string[] {
  const positions = new Map(live.map((id, index) => [id, index]));
  const isSent = new Set(sent);
  const order: string[] = [];
  let next = 0;
  for (const id of sent) {
    const end = Math.max(next, positions.get(id) ?? 0);
    for (const unsent of live.slice(next, end)) if (!isSent.has(unsent)) order.push(unsent);
    order.push(id);
    next = end;
  }
  return [...order, ...live.slice(next).filter((id) => !isSent.has(id))];
}

/** Orders IDs as server-side apply does: like a strategic patch, but unsent items go before new items. */
export function serverSideOrder(live: readonly string[], sent: readonly string[]): string[] {
  const [isLive, isSent] = [new Set(live), new Set(sent)];
  const shared = [...sent.entries()].filter(([, id]) => isLive.has(id)).toReversed();
  const groups: (readonly string[])[] = [];
  let next = 0;
  for (const id of live) {
    const [index = 0, awaited] = shared.at(-1) ?? [];
    if (!isSent.has(id)) groups.push([id]);
    if (id !== awaited) continue;
    groups.push(sent.slice(next, index + 1));
    next = index + 1;
    shared.pop();
  }
  return [...groups.flat(), ...sent.slice(next)];
}

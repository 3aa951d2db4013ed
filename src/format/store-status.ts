/** The text for stores with too few voters, shared by the CLI, the dashboards and notifications. */
import { shortList } from "../model/short-list.ts";
import { storeName, type StoreView } from "../model/storage/store.ts";

export const missingVotersAdvice =
  "muster store ls lists the voters; start those that are down, or read their agents' logs";

/** Returns a text such as `the store shop/web has too few voters`, or undefined if all stores have enough. */
export function formatMissingVoters(stores: readonly StoreView[]): string | undefined {
  const names = stores.filter(({ missingVoters }) => missingVoters !== undefined).map(storeName);
  if (names.length === 0) return undefined;
  const list = shortList(names, 3);
  return `${names.length === 1 ? `the store ${list} has` : `the stores ${list} have`} too few voters`;
}

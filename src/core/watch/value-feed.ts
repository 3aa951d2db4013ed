/** The versions of store values that one watch client has, and the changes to send to it. */
import type { ValueView } from "../../model/storage/store.ts";
import type { ValueLine, Versions } from "../../model/watch/stream.ts";

/** A snapshot of one store. A store that does not exist has `isSure` set and no values. */
export interface StoreState {
  /** True if a majority of the store's voters has confirmed the snapshot. */
  readonly isSure: boolean;
  /** The last value version that the store assigned, or 0 if no member of the store's cohort responded. */
  readonly version: number;
  readonly values: readonly ValueView[];
}

export class ValueFeed {
  /** The client's versions, by store and then by key. */
  readonly #has = new Map<string, Map<string, number>>();

  constructor(have: Versions, sees: (namespace: string) => boolean) {
    for (const [name, version] of Object.entries(have)) {
      const [namespace = "", store, key = ""] = name.split("/");
      if (sees(namespace)) this.#of(`${namespace}/${store}`).set(key, Number(version) || 0);
    }
  }

  /** The stores from which the client has values. */
  get stores(): readonly string[] {
    return [...this.#has.keys()];
  }

  /**
   * Returns the changes in a store for the client. For an unconfirmed snapshot, only newer value versions are
   * sent and no deletions, because the snapshot may come from a cohort member that lags behind the member
   * that served the client before.
   */
  take(store: string, { isSure, version, values }: StoreState): readonly ValueLine[] {
    const has = this.#of(store);
    const lines: ValueLine[] = [];
    const hasChanged = (had: number | undefined, now: number): boolean =>
      isSure ? had !== now : now > (had ?? 0);
    const isBehind = !isSure && has.values().some((had) => had > version);
    for (const { key, version: now, bytes, secret } of isBehind ? [] : values) {
      if (!hasChanged(has.get(key), now)) continue;
      has.set(key, now);
      lines.push({ value: `${store}/${key}`, version: `${now}`, is: { bytes, secret } });
    }
    const keys = new Set(values.map(({ key }) => key));
    for (const key of isSure ? has.keys() : [])
      if (!keys.has(key) && has.delete(key)) lines.push({ value: `${store}/${key}`, gone: true });
    if (has.size === 0) this.#has.delete(store);
    return lines;
  }

  #of(store: string): Map<string, number> {
    const has = this.#has.get(store) ?? new Map<string, number>();
    this.#has.set(store, has);
    return has;
  }
}

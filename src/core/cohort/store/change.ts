/**
 * `changeStore`, the only function that changes a store. The leader calls the function before proposing, and
 * every Raft member calls it when the entry is committed. Refusals are stored in the replicated state, so
 * their text must stay the same in every release.
 */
import { causeText } from "../../../model/causes/cause.ts";
import { isHeld, type Locks } from "../../../model/storage/lock.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import {
  storeBytesMax,
  storeKeysMax,
  storeName,
  type StoreKey,
  type ValueConditions,
  type ValueWritten,
} from "../../../model/storage/store.ts";
import {
  bytesIn,
  nextVersion,
  valueIn,
  type StoreChange,
  type StoredValue,
  type StoreState,
} from "./state.ts";

export interface StorePlace {
  readonly store: StoreKey;
  readonly epoch: number;
  readonly locks?: Locks | undefined;
}

export type Changed = Outcome<ValueWritten & { readonly state: StoreState }, Problem>;

export function changeStore(state: StoreState, change: StoreChange, place: StorePlace): Changed {
  const { ifHeld } = change;
  if (ifHeld !== undefined && !isHeld(place, ifHeld))
    return refused({
      code: "changed",
      message: causeText("lock-not-held", {
        name: `${storeName(place.store)}/${ifHeld.lock}`,
        fence: ifHeld.fence,
      }),
      next: causeText("lock-again"),
    });
  const held = valueIn(state, change.key);
  const unmet = unmetCondition(held, change, `${storeName(place.store)}/${change.key}`);
  if (unmet !== undefined) return refused(unmet);
  const version = nextVersion(state, place.epoch);
  const others = state.values.filter((value) => value !== held);
  if (change.kind === "remove")
    return held === undefined
      ? ok({ state, version: state.version, changed: false })
      : ok({ state: { ...state, version, values: others }, version, changed: true });
  const { key, content, bytes, secret } = change;
  if (held?.secret === secret && isSame(held.content, content))
    return ok({ state, version: held.version, changed: false });
  const after = others.findIndex((value) => value.key > key);
  const values = others.toSpliced(after < 0 ? others.length : after, 0, {
    key,
    version,
    content,
    bytes,
    secret,
  });
  const full = overLimit(values, place.store);
  return full === undefined
    ? ok({ state: { ...state, version, values }, version, changed: true })
    : refused(full);
}

function unmetCondition(
  held: StoredValue | undefined,
  { ifVersion, ifAbsent }: ValueConditions,
  name: string,
): Problem | undefined {
  const isMet = (ifVersion === undefined || ifVersion === held?.version) && (ifAbsent !== true || !held);
  if (isMet) return undefined;
  const is = held === undefined ? "does not exist" : `has version ${held.version}`;
  return {
    code: "changed",
    message: `${name} ${is}, and was expected ${ifAbsent === true ? "not to exist" : `at version ${ifVersion}`}; nothing was changed`,
    next: causeText("check-value"),
  };
}

function overLimit(values: readonly StoredValue[], store: StoreKey): Problem | undefined {
  const isCrowded = values.length > storeKeysMax;
  if (!isCrowded && bytesIn({ values }) <= storeBytesMax) return undefined;
  const limit = isCrowded ? `${storeKeysMax} keys` : `${storeBytesMax / 1024 / 1024} MiB`;
  return {
    code: "over-quota",
    message: `the store ${storeName(store)} would have more than ${limit}; nothing was changed`,
    next: "remove values, or spread them over several stores",
  };
}

function isSame(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, at) => byte === b[at]);
}

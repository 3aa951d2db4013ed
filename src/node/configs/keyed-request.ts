/**
 * Idempotency of a request that changes a config. One write to the store decides the request: the creation of a
 * version, the removal of the newest version, or an empty write. The ID of that write is
 * `PREFIX/ARGUMENTS/VERSION/ATTEMPT`, so the store's table of requests also remembers the response.
 */
import type { ConfigResult, KindedKey } from "../../api/configs.ts";
import { ok, refused } from "../../model/outcome.ts";
import type { ConfigWriteResponse } from "../../model/storage/config.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import type { ConfigValues } from "./config-values.ts";

export type EarlierResponse = Pick<ConfigWriteResponse, "version" | "changed">;

export interface Operation {
  readonly kind: "set" | "undo" | "remove";
  /** The rest of the request. A secret must be encrypted, because a hash of this value enters the Raft log. */
  readonly given?: unknown;
}

export class KeyedRequest {
  readonly #values: ConfigValues;
  readonly #key: KindedKey;
  readonly #prefix: string;
  readonly #argumentsHash: string;

  constructor(values: ConfigValues, key: KindedKey, requestId: string, { kind, given }: Operation) {
    this.#values = values;
    this.#key = key;
    this.#prefix = `${sha256Hex(JSON.stringify([requestId, kind, key.kind, key.name])).slice(0, 24)}/`;
    this.#argumentsHash = sha256Hex(JSON.stringify([given])).slice(0, 12);
  }

  /** Returns the ID of the deciding write. Each attempt has its own, because the store remembers a refusal. */
  idOf(version: number, attempt: number): string {
    return `${this.#prefix}${this.#argumentsHash}/${version}/${attempt}`;
  }

  /** Decides the request without a change, so that a repeat cannot undo a later change. */
  recordUnchanged(version: number): ConfigResult<unknown> {
    return this.#values.writeNothing(this.#key.namespace, this.idOf(version, 0));
  }

  /**
   * Returns the response of the same request, if it was decided earlier. Call this after reading the state on which
   * the deciding write is conditional. A concurrent duplicate then is either found here, or fails that condition.
   */
  async earlier(): ConfigResult<EarlierResponse | undefined> {
    const { kind, namespace, name } = this.#key;
    const applied = await this.#values.applied(namespace, this.#prefix);
    if (!applied.ok) return applied;
    const first = applied.value.find(({ receipt }) => receipt.changed) ?? applied.value[0];
    if (first === undefined) return ok(undefined);
    const [, argumentsHash, version] = first.requestId.split("/");
    if (argumentsHash !== this.#argumentsHash)
      return refused({
        code: "invalid-request",
        message: `the Idempotency-Key was already used for another change of the ${kind} ${namespace}/${name}; nothing was changed`,
        next: "send a new key with each new request",
      });
    // The store skips this ID, but acknowledges it only once a second machine has the first write (invariant V4).
    const copied = await this.#values.writeNothing(namespace, first.requestId);
    return copied.ok ? ok({ version: Number(version), changed: first.receipt.changed }) : copied;
  }
}

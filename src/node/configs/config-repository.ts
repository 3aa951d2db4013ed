/**
 * Storage of a namespace's configs in its key-value store. Each config version is a separate value under the
 * key `NAME@VERSION`. The value is a JSON header, a newline and the content. The highest version is current.
 * A version is created by a single put-if-absent, so two writers cannot create the same version.
 */
import * as v from "valibot";
import type { ConfigKey, KindedKey } from "../../api/configs.ts";
import {
  configNamePattern,
  configStoreName,
  configVersionsMax,
  type ConfigVersion,
} from "../../model/storage/config.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { afterUnknownAttempt, outcomeOf, type Problem } from "../../model/problems/problem.ts";
import type { ValueView } from "../../model/storage/store.ts";
import { countSchema, millisSchema } from "../../wire/schemas/scalars.ts";
import type { FileSeal } from "../identity/file-seal.ts";
import type { ConfigValues, Stale } from "./config-values.ts";
import type { EmbeddedConfig } from "../../model/storage/sources.ts";
import { KeyedRequest, type Operation } from "./keyed-request.ts";
import type { SecretKeys } from "../fleet/trust/secret-keys.ts";
import type { WaitingClient, WriteOptions } from "../../api/writes.ts";

type AsyncOutcome<T> = Promise<Outcome<T, Problem>>;

export type StoredConfigVersion = ConfigVersion & Omit<EmbeddedConfig, "declined">;

const headerSchema = v.object({
  setMs: millisSchema,
  secret: v.exactOptional(v.literal(true)),
  binary: v.exactOptional(v.literal(true)),
  by: v.exactOptional(v.pipe(v.string(), v.maxLength(256))),
  restores: v.exactOptional(countSchema),
});

export class ConfigRepository {
  readonly #values: ConfigValues;
  readonly #seal: FileSeal;
  readonly #keys: SecretKeys;

  constructor(values: ConfigValues, { seal, secretKeys }: { seal: FileSeal; secretKeys: SecretKeys }) {
    this.#keys = secretKeys;
    this.#values = values;
    this.#seal = seal;
  }

  /** Returns the version numbers of each config, sorted by name, oldest version first. */
  async numbers(
    namespace: string,
    { name, stale }: { name?: string; stale: Stale },
  ): AsyncOutcome<Map<string, number[]>> {
    const keys = await this.#values.keys(namespace, name === undefined ? "" : `${name}@`, stale);
    if (!keys.ok) return keys;
    const all = new Map<string, number[]>();
    for (const key of keys.value.toSorted()) {
      const [, one = "", version] = /^(.*)@([1-9]\d{0,8})$/.exec(key) ?? [];
      if (configNamePattern.test(one))
        all.set(
          one,
          [...(all.get(one) ?? []), Number(version)].sort((a, b) => a - b),
        );
    }
    return ok(all);
  }

  /** Returns the newest `count` versions, newest first. */
  async versions(key: ConfigKey, count: number, stale: Stale): AsyncOutcome<readonly StoredConfigVersion[]> {
    const numbers = await this.numbers(key.namespace, { name: key.name, stale });
    if (!numbers.ok) return numbers;
    const wanted = (numbers.value.get(key.name) ?? []).toReversed().slice(0, count);
    return found(wanted.map((version) => this.#read(key, version, stale)));
  }

  /**
   * Returns the newest version of each config in `names` that exists, or of all configs if `names` is
   * undefined.
   */
  async newest(
    namespace: string,
    names: readonly string[] | undefined,
    stale: Stale,
  ): AsyncOutcome<readonly StoredConfigVersion[]> {
    const numbers = await this.numbers(namespace, { stale });
    if (!numbers.ok) return numbers;
    const wanted = [...numbers.value].filter(([name]) => names?.includes(name) ?? true);
    return found(wanted.map(([name, all]) => this.#read({ namespace, name }, Math.max(...all), stale)));
  }

  request(key: KindedKey, requestId: string, operation: Operation): KeyedRequest {
    return new KeyedRequest(this.#values, key, requestId, operation);
  }

  /** Returns false if another writer has already created this version. */
  async add(
    namespace: string,
    { name, version, content, ...head }: StoredConfigVersion,
    options: WriteOptions,
  ): AsyncOutcome<boolean> {
    const bytes = Buffer.from(`${JSON.stringify(head)}\n${content}`);
    const added = await this.#values.add(namespace, `${name}@${version}`, bytes, options);
    // Remove versions beyond `configVersionsMax`. If the removal fails, the next write repeats it.
    if (added.ok && added.value && version > configVersionsMax)
      await outcomeOf(this.remove({ namespace, name }, version - configVersionsMax));
    return added;
  }

  /**
   * Removes all versions up to `upTo`, oldest first, so that an interrupted removal cannot make an old
   * version current. The removal of the version `upTo` decides `request`.
   */
  async remove(
    { namespace, name }: ConfigKey,
    upTo: number,
    { request, isGivenUp }: WaitingClient & { readonly request?: KeyedRequest } = {},
  ): AsyncOutcome<undefined> {
    const listed = await this.#values.list(namespace, `${name}@`);
    if (!listed.ok) return listed;
    const earlier = (await request?.earlier()) ?? ok(undefined);
    if (!earlier.ok) return earlier;
    if (earlier.value !== undefined) return ok(undefined);
    const numberOf = ({ key }: ValueView): number => Number(key.slice(name.length + 1));
    const values = listed.value.filter((value) => numberOf(value) <= upTo);
    for (const [at, value] of values.toSorted((a, b) => numberOf(a) - numberOf(b)).entries()) {
      const isLast = numberOf(value) === upTo;
      const requestId = isLast ? request?.idOf(upTo, 1) : undefined;
      const removed = await this.#values.remove(namespace, value, requestId, isGivenUp);
      if (!removed.ok)
        return at === 0
          ? removed
          : refused(afterUnknownAttempt(removed.error, "the removal of older versions"));
      if (removed.value && isLast) return ok(undefined);
    }
    // Another request has removed the last version.
    const recorded = await request?.recordUnchanged(upTo);
    return recorded?.ok === false ? recorded : ok(undefined);
  }

  /** Encrypts a secret. A content that a stored version has keeps its ciphertext, because ciphertexts are compared. */
  async sealed(key: ConfigKey, bytes: Uint8Array): AsyncOutcome<string> {
    const stale = await this.#keys.refresh();
    if (stale !== undefined) return refused(stale);
    const stored = this.#seal.isRotated ? await this.versions(key, configVersionsMax, false) : ok([]);
    if (!stored.ok) return stored;
    const ciphertexts = stored.value.map(({ content }) => content);
    return ok(this.#seal.reusing(ciphertexts).seal(bytes, placeOf(key)));
  }

  async #read(key: ConfigKey, version: number, stale: Stale): AsyncOutcome<StoredConfigVersion | undefined> {
    const { namespace, name } = key;
    const value = await this.#values.get(namespace, `${name}@${version}`, stale);
    if (!value.ok) return value;
    if (value.value === undefined) return ok(undefined);
    const text = Buffer.from(value.value).toString();
    const end = text.indexOf("\n");
    const head = v.safeParse(
      v.pipe(v.string(), v.parseJson(), headerSchema),
      text.slice(0, Math.max(0, end)),
    );
    const content = text.slice(end + 1);
    const subject = `the value ${name}@${version} in the store ${namespace}/${configStoreName}`;
    const missing = head.success && head.output.secret && (await this.#keys.fetchKeyOf(content, subject));
    if (missing) return refused(missing);
    // Reject a sealed value that belongs to another name. Otherwise a user could copy another secret's
    // ciphertext to this key and have it decrypted.
    if (head.success && (head.output.secret !== true || this.#seal.isSealedFor(content, placeOf(key))))
      return ok({ name, version, ...head.output, content });
    return refused({
      code: "conflict",
      message: `${subject} is not a config or secret of this fleet`,
      next: `remove the key ${name}@${version} from the store ${namespace}/${configStoreName}`,
    });
  }
}

function placeOf({ namespace, name }: ConfigKey): string {
  return `secret ${namespace} ${name}`;
}

async function found<T>(reads: readonly AsyncOutcome<T | undefined>[]): AsyncOutcome<readonly T[]> {
  const values: T[] = [];
  for (const read of await Promise.all(reads)) {
    if (!read.ok) return read;
    if (read.value !== undefined) values.push(read.value);
  }
  return ok(values);
}

export function embeddedConfigFrom({
  by: _by,
  restores: _restores,
  ...config
}: StoredConfigVersion): EmbeddedConfig {
  return config;
}

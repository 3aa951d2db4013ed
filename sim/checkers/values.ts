/** Checks that acknowledged writes to write-once keys are still in the store later. */
import type { ValueView } from "../../src/model/storage/store.ts";

export class ValueChecker {
  readonly violations: string[] = [];
  readonly #versions = new Map<string, number>();

  /** The keys of all acknowledged writes. */
  get keys(): readonly string[] {
    return [...this.#versions.keys()];
  }

  acknowledged(key: string, version: number): void {
    if (this.#versions.values().some((given) => given === version))
      this.violations.push(`the version ${version} was assigned twice`);
    this.#versions.set(key, version);
  }

  /** Checks a read. `before` is the value of `keys` when the read began. */
  found(values: readonly ValueView[], before: readonly string[]): void {
    const has = new Map(values.map(({ key, version }) => [key, version]));
    for (const key of before)
      if (has.get(key) !== this.#versions.get(key))
        this.violations.push(`${key} was acknowledged but is lost`);
  }
}

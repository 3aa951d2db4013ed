/** The API for configs and secrets. */
import type { ConfigWriteResponse, ConfigKind, ConfigVersion, ConfigView } from "../model/storage/config.ts";
import type { FileContent } from "../model/container/file-content.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problems/problem.ts";
import type { WriteOptions } from "./writes.ts";
import type { ReadOptions } from "./reads.ts";

export type ConfigResult<T> = Promise<Outcome<T, Problem>>;

export interface KindedKey extends ConfigKey {
  readonly kind: ConfigKind;
}

export interface ConfigsApi {
  list(kind: ConfigKind, namespace: string, options?: ReadOptions): ConfigResult<readonly ConfigView[]>;
  /** Returns the versions, newest first. */
  history(key: KindedKey, options?: ReadOptions): ConfigResult<readonly ConfigVersion[]>;
  /** Returns a config's content. A secret's content cannot be read. */
  content(
    key: ConfigKey,
    version: number | undefined,
    options?: ReadOptions,
  ): ConfigResult<FileContent & { readonly version: number }>;
  /** With `again`, creates a new version even if the content is unchanged. */
  set(
    key: KindedKey,
    given: FileContent & { readonly again: boolean },
    options: WriteOptions,
  ): ConfigResult<ConfigWriteResponse>;
  /**
   * Rolls back by creating a new version with the content of version `to`. By default, `versionToUndoTo`
   * chooses the version.
   */
  undo(key: KindedKey, to: number | undefined, options: WriteOptions): ConfigResult<ConfigWriteResponse>;
  remove(key: KindedKey, options: WriteOptions): ConfigResult<undefined>;
}

export interface ConfigKey {
  readonly namespace: string;
  readonly name: string;
}

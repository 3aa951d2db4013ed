/** The interface that each file format implements for `apply`, `plan`, pruning and GitOps. */
import type { ComposeHost } from "../../manifest/compose/files/compose-host.ts";
import type { EnvSource } from "../../manifest/compose/files/env-files.ts";
import type { FolderOptions } from "../../manifest/compose/volumes/fleet-data.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { Declared } from "../declared.ts";

export interface InputFile {
  readonly file: string;
  readonly text: Uint8Array;
  /** False for a file that was found by scanning a directory. */
  readonly isNamed: boolean;
}

export interface ReadOptions extends Omit<FolderOptions, "fleetData"> {
  /** Base directory for relative paths. Defaults to the working directory. */
  readonly folder?: string;
  /** For untrusted files: paths and symlinks must not leave this directory. */
  readonly within?: string;
  /**
   * True if the files are an unattended git checkout. Unset variables and Git LFS pointers are errors in that
   * case.
   */
  readonly isCheckout?: boolean;
  /** Called with the absolute path of each file or directory that is accessed, whether or not it exists. */
  readonly onAccess?: (path: string) => void;
  /**
   * True if the sources were found by their default names, such as `compose.yaml`. Before pruning, skipped
   * files with any other default name, such as `docker-compose.yml`, are checked for declarations too.
   */
  readonly areSourcesFound?: boolean;
  /**
   * Default namespace for manifests. For a Compose project, it replaces the project's name as the namespace.
   */
  readonly namespace?: string | undefined;
  /** Environment variables for Compose files. Empty by default. */
  readonly env?: Readonly<Record<string, string | undefined>>;
  /** Env files to use instead of the `.env` next to the Compose file. */
  readonly envFiles?: readonly EnvSource[];
  /** Reads the `build` of Compose services. The caller builds the images. */
  readonly build?: boolean | undefined;
  /** The Compose profiles to enable. */
  readonly profiles?: readonly string[];
  /** The deployments that the command names. Naming a Compose service enables its profiles. */
  readonly names?: readonly string[] | undefined;
  /**
   * For a remote client: fetches the fleet's CPU architecture, in OCI notation. Only Compose files need it.
   */
  readonly farArchitecture?: () => Promise<string>;
  /** Connects to the fleet, for a Compose project whose meaning depends on what is deployed already. */
  readonly fleet?: (() => MusterClient) | undefined;
  /** Without a running agent, or without access to the namespace, such a project counts as new. */
  readonly mayBeOffline?: boolean | undefined;
  /** Aborts reading from a source that stalls. */
  readonly signal: AbortSignal;
}

export interface Format {
  /** Returns the files that have this format. A file's format may depend on the other files. */
  detect(files: readonly InputFile[]): readonly InputFile[];
  /** `host` reads the further files that these files refer to. */
  read(
    files: readonly InputFile[],
    options: ReadOptions,
    host: ComposeHost,
  ): Promise<Outcome<Declared, Problem>>;
  /** Matches every text that declares something in this format. */
  readonly declaringKey: RegExp;
  /** Returns the deployments and documents that a YAML document, even an invalid one, declares in a namespace. */
  namesIn(fields: ReadonlyMap<string, unknown>, namespace: string): readonly string[];
}

export function fieldsOf(value: unknown): ReadonlyMap<string, unknown> {
  return new Map(typeof value === "object" ? Object.entries(value ?? {}) : []);
}

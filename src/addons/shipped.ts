/**
 * What a program says of itself so that `muster add` declares it and its replica runs it. A program is a folder beside this
 * file and a row in table.ts.
 */
import type { MusterClient } from "../client/muster-client.ts";

export interface Parameter {
  /** Lower case, with hyphens. */
  readonly name: string;
  /** One line of `muster add NAME --help`. */
  readonly help: string;
  readonly required?: true;
  readonly default?: string;
  /** It reaches the replica as a sealed file, and no message repeats it. The others are the replica's arguments. */
  readonly secret?: true;
  /** What is wrong with a value, without the value: `expected a port from 1 to 65535`. Undefined: nothing. */
  readonly fault?: (value: string) => string | undefined;
}

/** By name, checked, with defaults. A parameter without a value is not there; no value is empty. */
export type Values = Readonly<Record<string, string>>;

/** Fields as a manifest writes them (docs/reference/manifest.md). */
export type ManifestFields = Readonly<Record<string, unknown>>;

/** One deployment of a program. Its own store has the same namespace and name. */
export interface Instance {
  readonly namespace: string;
  readonly name: string;
}

export interface Declaring {
  readonly self: Instance;
  /** Without the secret ones, whose values nobody can read back. */
  readonly values: Values;
  /** The names of the secret parameters that have a value. */
  readonly secrets: readonly string[];
}

export interface Running {
  /** Leads to the replica's socket, with the rights of the manifest's `api`. */
  readonly client: MusterClient;
  readonly self: Instance;
  /** The secret ones too. */
  readonly values: Values;
  /** Aborts when the replica is to stop. */
  readonly signal: AbortSignal;
  /** One line of `muster logs`. */
  readonly say: (line: string) => void;
}

export interface Shipped {
  readonly name: string;
  /** One line of `muster add`. */
  readonly summary: string;
  /** Where it is added without `--namespace`. */
  readonly namespace: string;
  readonly parameters: readonly Parameter[];
  /** What is wrong between parameters that are each right. Undefined: nothing. */
  readonly fault?: (declaring: Declaring) => string | undefined;
  /**
   * The deployment without its name, namespace and labels, such as `{ ...container, api: "read" }`. `container` has the fields
   * that make a container call `run`: `image`, `command`, `files`, `user`, `readOnlyRoot` and `capabilities`.
   */
  manifest(declaring: Declaring, container: ManifestFields): ManifestFields;
  /** What `muster add` says once the program runs: how to use it. `client` is that of the person who adds it. */
  readonly hint?: (declaring: Declaring, client: MusterClient) => string | Promise<string>;
  /** Resolves soon after `signal` aborts. A rejection is printed, and the replica is restarted. */
  run(running: Running): Promise<void>;
}

/** For a program that reads the whole fleet, and may be told to look at less. */
export const namespacesParameter: Parameter = {
  name: "namespaces",
  help: "only deployments of these namespaces, with commas",
  fault: (value) =>
    value.split(",").every((one) => /^[a-z\d]([a-z\d-]*[a-z\d])?$/i.test(one.trim()))
      ? undefined
      : "expected names of namespaces with commas between them, such as shop,blog",
};

/** Undefined: all. */
export function namespacesIn(values: Values): readonly string[] | undefined {
  return values[namespacesParameter.name]?.split(",").map((one) => one.trim().toLowerCase());
}

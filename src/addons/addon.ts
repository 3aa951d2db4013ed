/**
 * The interface that an add-on implements, so that `muster add` can install it and its replica can run it.
 * Each add-on has a folder next to this file and an entry in table.ts.
 */
import type { MusterClient } from "../client/muster-client.ts";
import type { DeploymentSpec } from "../model/deployment/spec.ts";
import type { Outcome } from "../model/outcome.ts";
import type { FloatingIp } from "../model/network/floating-ip.ts";

export interface Parameter {
  /** The name, in lower case with hyphens. */
  readonly name: string;
  /** The description in `muster add NAME --help`. */
  readonly help: string;
  readonly required?: true;
  readonly default?: string;
  /**
   * A secret value reaches the replica as a file that the fleet stores encrypted, and never appears in a
   * message. Other values are passed as command-line arguments.
   */
  readonly secret?: true;
  /**
   * Returns a validation error such as `expected a port from 1 to 65535`, or undefined. The error must not
   * contain the value.
   */
  readonly fault?: (value: string) => string | undefined;
  /** Converts the value to the form that is stored. An error follows the rules of `fault`. */
  readonly parse?: (value: string) => Outcome<string, string>;
  /** Returns the hosts that a secret value makes the add-on connect to. At most one parameter may have this. */
  readonly hostsOf?: (value: string) => readonly string[];
}

/** Returns a `fault` for a value that must match the pattern. */
export const expecting = (pattern: RegExp, description: string) => (value: string) =>
  pattern.test(value) ? undefined : `expected ${description}`;

/**
 * Validated parameter values by name, with defaults applied. Unset parameters are absent, and no value is
 * empty.
 */
export type Values = Readonly<Record<string, string>>;

/** Fields in manifest notation (docs/reference/manifest.md). */
export type ManifestFields = Readonly<Record<string, unknown>>;

/**
 * One deployment of an add-on. The add-on keeps its state in the store that has the same namespace and name.
 */
export interface Instance {
  readonly namespace: string;
  readonly name: string;
}

export interface InstallContext {
  readonly self: Instance;
  /** The values of the non-secret parameters. Secret values cannot be read back. */
  readonly values: Values;
  /** The names of the secret parameters that have a value. */
  readonly secrets: readonly string[];
}

export interface CheckContext {
  /** The spec that will be applied. */
  readonly spec: DeploymentSpec;
  readonly signal: AbortSignal;
  /** Prints one line for the user. */
  readonly note: (line: string) => Promise<void>;
}

export interface RunContext {
  /** A client for the replica's API socket, with the permissions of the manifest's `api` field. */
  readonly client: MusterClient;
  readonly self: Instance;
  /** All parameter values, including the secret ones. */
  readonly values: Values;
  /** Aborts when the replica must stop. */
  readonly signal: AbortSignal;
  /** Writes one line to the replica's log. */
  readonly log: (line: string) => void;
  /** Gives access to an address of the machine. Needs `network: host`, NET_ADMIN and NET_RAW. */
  readonly openAddress?: (ip: FloatingIp) => Promise<HostAddress>;
}

/** A floating address on the replica's machine. `renew` and `probe` throw if the machine cannot take it. */
export interface HostAddress {
  /** Returns whether the machine still meets the condition under which it got the replica. */
  isEligible(): boolean;
  /** Adds or renews the address. The kernel removes the address when the lifetime ends. */
  renew(lifetimeSeconds: number): void;
  remove(): void;
  /** Sends the priority to other replicas: in a gratuitous ARP request or its IPv6 equivalent, or in a probe. */
  announce(priority: number, updatesCaches: boolean): void;
  /** Requests a response from any other host that has the address. */
  probe(): void;
  /** Returns the responses and announcements of other hosts since the last call. */
  receive(): readonly {
    readonly mac: string;
    readonly isAnnouncement: boolean;
    readonly priority: number | undefined;
  }[];
  close(): void;
}

export interface Addon {
  readonly name: string;
  /** The description in the list that `muster add` prints. */
  readonly summary: string;
  /** The default namespace, used without `--namespace`. */
  readonly namespace: string;
  readonly parameters: readonly Parameter[];
  /** Returns whether a parameter names a server, which may run on a machine and needs `reach: [machines]`. */
  readonly namesServer?: (context: InstallContext) => boolean;
  /**
   * Validates the parameters in combination, after each has passed its own check. Returns an error message,
   * or undefined.
   */
  readonly fault?: (context: InstallContext) => string | undefined;
  /** Validates the parameters against the fleet, before anything is written. Rejects with a ProblemError. */
  readonly check?: (context: InstallContext, client: MusterClient, checking: CheckContext) => Promise<void>;
  /**
   * Returns the deployment's manifest without name, namespace and labels, such as `{ ...container, api:
   * "read" }`. `container` has the manifest fields for a container that executes this add-on's `run` method:
   * `image`, `command`, `files`, `user`, `readOnlyRoot` and `capabilities`.
   */
  manifest(context: InstallContext, container: ManifestFields): ManifestFields;
  /**
   * Returns the usage hint that `muster add` prints once the add-on runs. `client` has the permissions of the
   * user who installs it.
   */
  readonly hint?: (context: InstallContext, client: MusterClient) => string | Promise<string>;
  /** Returns the warning that `muster remove` prints about resources that outlive the add-on, if any do. */
  readonly leftovers?: (self: Instance, client: MusterClient) => Promise<string | undefined>;
  /**
   * Runs the add-on. Must resolve soon after `signal` aborts. If the promise rejects, the error is printed
   * and the replica restarts.
   */
  run(running: RunContext): Promise<void>;
}

/** The namespace filter for add-ons that watch the whole fleet. */
export const namespacesParameter: Parameter = {
  name: "namespaces",
  help: "only include deployments in these namespaces, comma-separated",
  fault: (value) =>
    value.split(",").every((one) => /^[a-z\d]([a-z\d-]*[a-z\d])?$/i.test(one.trim()))
      ? undefined
      : "expected comma-separated namespace names, such as shop,blog",
};

/** Returns the namespaces to include, or undefined for all. */
export function namespacesIn(values: Values): readonly string[] | undefined {
  return values[namespacesParameter.name]?.split(",").map((one) => one.trim().toLowerCase());
}

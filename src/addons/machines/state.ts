/** The settings of the machines add-on, and the state that it keeps in its store. */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { MachineSetup } from "../../client/provisioning/cloud-init.ts";
import type { MachineType } from "../../client/provisioning/machine-type.ts";

export interface Settings extends MachineSetup {
  /** The add-on's name. A machine's name is this, a hyphen and 8 hex digits. */
  readonly name: string;
  readonly hook: DeploymentKey;
  readonly type: MachineType;
  readonly max: number;
  readonly upAfterMs: number;
  readonly downAfterMs: number;
  readonly joinTimeoutMs: number;
}

/** A phase is stored before its work starts. docs/reference/machines-on-demand.md describes each phase. */
export type Phase =
  "creating" | "joining" | "running" | "missing" | "draining" | "leaving" | "deleting" | "deleted";

export interface Machine {
  readonly name: string;
  readonly phase: Phase;
  /** The start of the phase, on the wall clock. */
  readonly sinceMs: number;
  /** The ID of an invite that has yet to be revoked. The token is never stored. */
  readonly invite?: string | undefined;
  /** The node's ID, once the machine has joined. */
  readonly node?: string;
}

export interface State {
  readonly machines: readonly Machine[];
  /** The consecutive machines that did not join, with the last cause. */
  readonly failure?: { readonly count: number; readonly atMs: number; readonly message: string } | undefined;
  /** The `versionKey` of each deployment that a created machine refused although it had capacity. */
  readonly refused: readonly string[];
}

/** An incompatible format must use a new key. */
export const stateKey = "machines.1";

export async function readState(
  client: MusterClient,
  store: DeploymentKey,
): Promise<{ readonly state: State; readonly version?: number }> {
  const value = await client.stores.get(store, stateKey);
  if (value === undefined) return { state: { machines: [], refused: [] } };
  return { state: JSON.parse(Buffer.from(value.bytes).toString()) as State, version: value.version };
}

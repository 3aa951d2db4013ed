/** The options of a lab, and the machines and agent settings that follow from them. */
import { omitUndefined } from "../model/omit-undefined.ts";
import { LabError } from "./errors.ts";
import type { LabFile } from "./lab-file.ts";
import { privateAddress } from "./router.ts";
import { machineAddress4 } from "./switch.ts";

export interface LabMachine {
  readonly name: string;
  /** Starts at 1. */
  readonly index: number;
  readonly isBehindNat: boolean;
  /** True if the machine first booted without an agent. */
  readonly isEmpty: boolean;
}

export interface LabUpOptions {
  readonly machines: number;
  readonly binary: readonly string[];
  readonly plainHttpRegistries: readonly string[];
  /** For example, `docker.io=10.99.255.254:5000`. */
  readonly registryMirrors?: readonly string[];
  /** The address on which each machine serves its metrics, such as `[::]:9440`. */
  readonly metricsListen?: string | undefined;
  /** The absolute path of a prepared guest that all machines share. */
  readonly vmDir?: string | undefined;
  /** Passed to every agent. If undefined, the agents use their default. */
  readonly failureTimeoutFactor?: number | undefined;
  readonly viewSize?: number | undefined;
  /** The transports of every agent. */
  readonly transport?: readonly string[] | undefined;
  /** Absolute paths of the binaries that override `binary`, by machine name. */
  readonly programs?: ReadonlyMap<string, string>;
  /** Gives each machine a disk that loses unsynced writes at a power cut. */
  readonly hasLossyDisks?: boolean | undefined;
  /** The machines that each get their own NAT router. */
  readonly behindNat?: readonly string[];
  readonly hasRandomPorts?: boolean | undefined;
  /** The machines that boot without an agent. */
  readonly empty?: readonly string[];
  /** Aborts the setup and removes everything created so far. */
  readonly signal?: AbortSignal;
}

export function labFileOf(name: string, up: LabUpOptions): LabFile {
  const { machines, binary, plainHttpRegistries, registryMirrors = [] } = up;
  return {
    name,
    machines,
    binary: [...binary],
    plainHttpRegistries: [...plainHttpRegistries],
    registryMirrors: [...registryMirrors],
    ...omitUndefined({ metricsListen: up.metricsListen, vmDir: up.vmDir, hasLossyDisks: up.hasLossyDisks }),
    failureTimeoutFactor: up.failureTimeoutFactor,
    viewSize: up.viewSize,
    transport: up.transport?.slice(),
    behindNat: [...(up.behindNat ?? [])],
    hasRandomPorts: up.hasRandomPorts ?? false,
    empty: [...(up.empty ?? [])],
  };
}

export function machinesOf(file: LabFile): readonly LabMachine[] {
  const { machines, behindNat = [], empty = [] } = file;
  return Array.from({ length: machines }, (_, at) => {
    const name = `n${at + 1}`;
    return { name, index: at + 1, isBehindNat: behindNat.includes(name), isEmpty: empty.includes(name) };
  });
}

/** Returns the machines whose agents `up` starts. All others can reach the first one. */
export function initialMembers(file: LabFile): readonly LabMachine[] {
  const members = machinesOf(file)
    .filter((one) => !one.isEmpty)
    .toSorted((a, b) => Number(a.isBehindNat) - Number(b.isBehindNat));
  if (members[0]?.isBehindNat !== true) return members;
  throw new LabError(
    "every machine with an agent is behind NAT, but a fleet needs a member that the others can reach",
    { code: "unsuitable", what: "--nat" },
    { next: "leave one machine out of --nat and --empty" },
  );
}

export function addressOf(one: LabMachine): string {
  return one.isBehindNat ? privateAddress : machineAddress4(one.index);
}

/** Returns the flags that all agents of a lab share. */
export function agentFlags(file: LabFile): readonly string[] {
  const factor = file.failureTimeoutFactor;
  return [
    ...file.plainHttpRegistries.flatMap((registry) => ["--plain-http-registry", registry]),
    ...(file.registryMirrors ?? []).flatMap((mirror) => ["--registry-mirror", mirror]),
    ...(file.metricsListen === undefined ? [] : ["--metrics-listen", file.metricsListen]),
    ...(file.vmDir === undefined ? [] : ["--vm-dir", file.vmDir]),
    ...(file.transport === undefined ? [] : ["--transport", file.transport.join()]),
    ...(file.viewSize === undefined ? [] : ["--view-size", String(file.viewSize)]),
    ...(factor === undefined ? [] : ["--failure-timeout-factor", String(factor)]),
  ];
}

/** Returns the same values as `agentFlags`, for a settings file. */
export function agentSettings(file: LabFile): object {
  const { plainHttpRegistries, registryMirrors, metricsListen, vmDir, failureTimeoutFactor } = file;
  return {
    plainHttpRegistries,
    registryMirrors,
    metricsListen,
    vmDir,
    failureTimeoutFactor,
    viewSize: file.viewSize,
    transport: file.transport,
  };
}

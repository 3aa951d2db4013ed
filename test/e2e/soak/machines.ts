/**
 * The machines of the soak test: four that start on the base release, one behind NAT that joins later, and three
 * for the final restore.
 */
import { readFileSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import { readLabFile, writeLabFile } from "../../../src/lab/lab-file.ts";
import { allPids, argumentsOf, pidNamespace } from "../../../src/lab/processes.ts";
import { defined } from "../../../src/model/assert.ts";
import { waitFor } from "../../wait-for.ts";
import { binaryPath } from "../binary.ts";
import type { Fleet } from "../fleet.ts";
import { IngressLab } from "../ingress-lab.ts";
import { labOf } from "../replicated-lab.ts";

export const servers = ["n1", "n2", "n3", "n4"];
export const natMachine = "n5";
export const members = [...servers, natMachine];
export const spares = ["n6", "n7", "n8"] as const;

/** Agent settings that the machines get with their upgrade. */
export interface NewSettings {
  readonly vmDir: string;
  readonly failureTimeoutFactor: number;
}

export function startMachines(program: string): Promise<IngressLab> {
  return IngressLab.up("soak", members.length + spares.length, {
    programs: Object.fromEntries(servers.map((machine) => [machine, program])),
    nat: [natMachine],
    empty: [natMachine, ...spares],
    flags: ["--lossy-disks"],
    productionTimers: true,
  });
}

/** Restarts one agent after another with the current build, as the upgrade guide describes. */
export async function upgradeServers(fleet: Fleet, settings: NewSettings): Promise<void> {
  const directory = join(fleet.directory, "lab");
  writeLabFile(directory, { ...defined(readLabFile(directory), "the lab's file"), ...settings });
  for (const machine of servers) {
    await restartAgent(fleet, machine);
    for (const witness of servers) await fleet.untilListed(witness, servers);
  }
}

export async function joinBehindNat(fleet: Fleet, settings: NewSettings): Promise<void> {
  const path = labOf(fleet).pathOf(natMachine, "/etc/muster/muster.yaml");
  await Bun.write(path, JSON.stringify({ ...(await Bun.file(path).json()), ...settings }));
  const { token } = await fleet.client("n1").invite(600_000);
  await fleet.lab("exec", natMachine, "--", "muster", "up", "--detach", "--invite", token);
  // Only an agent that the lab starts writes to the lab's log.
  await restartAgent(fleet, natMachine);
  await untilAllAlive(fleet);
}

export async function untilAllAlive(fleet: Fleet): Promise<void> {
  for (const witness of members) await fleet.untilListed(witness, members);
}

async function restartAgent(fleet: Fleet, machine: string): Promise<void> {
  await fleet.text(machine, "down", "--keep");
  await waitFor(`the agent of ${machine} has exited`, () => agentsOn(fleet, machine).length === 0);
  await labOf(fleet).startAgent(machine, binaryPath);
}

/** Returns the host PIDs of the processes in a machine's own PID namespace. */
export function processesOn(fleet: Fleet, machine: string): readonly number[] {
  const namespace = readlinkSync(labOf(fleet).pathOf(machine, "/proc/1/ns/pid"));
  return allPids().filter((pid) => pidNamespace(pid) === namespace);
}

export function agentsOn(fleet: Fleet, machine: string): readonly number[] {
  return processesOn(fleet, machine).filter((pid) => argumentsOf(pid)?.[1] === "up");
}

/** Returns the kernel's name of a process, or undefined if the process has exited. */
export function commOf(pid: number): string | undefined {
  try {
    return readFileSync(`/proc/${pid}/comm`, "utf8").trimEnd();
  } catch {
    return undefined;
  }
}

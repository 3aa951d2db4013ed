/**
 * A test rig that runs the host fabric in its own network namespace, so that the machine's network is
 * unchanged.
 */
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  HostFabric,
  hostFabricDefaults,
  type HostFabricOptions,
} from "../../src/adapters/fabrics/host/host-fabric.ts";
import {
  HostOverlay,
  hostOverlayDefaults,
  type HostOverlayOptions,
} from "../../src/adapters/fabrics/host/host-overlay.ts";
import { openNetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import { interfacePrefix } from "../../src/adapters/fabrics/host/kernel-names.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { Logger } from "../../src/ports/logger.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { waitFor } from "../wait-for.ts";

/** A silent logger. The tests inspect the kernel instead. */
export const quiet: Logger = { error() {}, warn() {}, info() {}, debug() {}, child: () => quiet };

const newNetworkNamespace = 0x4000_0000;

/**
 * Moves this thread, and any process that it spawns later, into a new network namespace with only loopback.
 */
export async function enterFreshNetwork(): Promise<() => void> {
  const libc = openNetworkCalls();
  const home = openSync("/proc/thread-self/ns/net", "r");
  if (libc.symbols.unshare(newNetworkNamespace) !== 0) throw new Error("cannot make a network namespace");
  await run("ip", "link", "set", "lo", "up");
  return () => {
    if (libc.symbols.setns(home, newNetworkNamespace) !== 0)
      throw new Error("cannot return to the own network");
    closeSync(home);
    libc.close();
  };
}

/** Opens one machine's fabric and overlay, without a name server. */
export function openNetwork(
  options: HostFabricOptions,
  given: { readonly log?: Logger } & Partial<Pick<HostOverlayOptions, "port" | "encryption">> = {},
): { readonly fabric: HostFabric; readonly overlay: HostOverlay } {
  const { log = quiet, ...settings } = given;
  const ports = { clock: new SystemClock(), log };
  const fabric = new HostFabric(ports, options);
  return {
    fabric,
    overlay: new HostOverlay(
      { ...ports, fabric: fabric.managed },
      { ...hostOverlayDefaults, ...options, ...settings },
    ),
  };
}

export interface FabricRig {
  readonly options: HostFabricOptions;
  readonly fabric: HostFabric;
  open(change?: Partial<HostFabricOptions>): HostFabric;
  /**
   * Simulates a reboot: records remain on disk, and kernel state is lost. Earlier fabrics must not be used
   * afterwards.
   */
  losePower(): Promise<void>;
  dispose(): Promise<void>;
}

/** The port that the rig's fabrics block for replicas, as an agent blocks its own port. */
export const agentPort = 7440;

export async function makeFabricRig(clock: Clock = new SystemClock()): Promise<FabricRig> {
  const leave = await enterFreshNetwork();
  const statePath = mkdtempSync(join(tmpdir(), "muster-fabric-"));
  const options: HostFabricOptions = {
    ...hostFabricDefaults,
    statePath,
    key: Buffer.from(crypto.getRandomValues(new Uint8Array(4))).toString("hex"),
    closedPorts: [agentPort],
  };
  const opened: HostFabric[] = [];
  const open = (change: Partial<HostFabricOptions> = {}): HostFabric => {
    const fabric = new HostFabric({ clock, log: quiet }, { ...options, ...change });
    opened.push(fabric);
    return fabric;
  };
  const unmount = async (): Promise<void> => {
    for (const [, path = ""] of readFileSync("/proc/self/mounts", "utf8").matchAll(/^\S+ (\S+)/gm))
      if (path.startsWith(`${statePath}/`)) {
        await run("umount", path);
        // A mount namespace that another test created meanwhile holds a copy of the mount until the file is
        // unlinked.
        rmSync(path);
        writeFileSync(path, "");
      }
  };
  const close = async (): Promise<void> => {
    for (const fabric of opened.splice(0)) await fabric.close();
  };
  return {
    options,
    fabric: open(),
    open,
    losePower: async () => {
      await close();
      await unmount();
      await run("nft", "flush", "ruleset");
      await waitFor("the links are deleted with their namespaces", async () =>
        (await run("ip", "-o", "link")).includes(interfacePrefix) ? undefined : true,
      );
    },
    dispose: async () => {
      try {
        await close();
        const last = open();
        for (const { id } of await last.list()) await last.detach(id);
        await close();
      } finally {
        // Clean up whatever a failing test left behind.
        await unmount();
        rmSync(statePath, { recursive: true, force: true });
        leave();
      }
    },
  };
}

/** Runs a command and returns its stdout. Throws with its output if it fails. */
export async function run(...command: readonly string[]): Promise<string> {
  const child = Bun.spawn([...command], { stdio: ["ignore", "pipe", "pipe"] });
  const [out, said] = await Promise.all([
    new Response(child.stdout).text(),
    new Response(child.stderr).text(),
  ]);
  if ((await child.exited) !== 0) throw new Error(`${command.join(" ")}: ${said.trim()}`);
  return out;
}

/** Runs the lines as commands of `ip`, all in one process. */
export async function ipBatch(...lines: readonly string[]): Promise<void> {
  const input = Buffer.from(`${lines.join("\n")}\n`);
  const child = Bun.spawn(["ip", "-batch", "-"], { stdio: [input, "ignore", "pipe"] });
  const errors = await child.stderr.text();
  if ((await child.exited) !== 0) throw new Error(`ip: ${errors.trim()}\n${input}`);
}

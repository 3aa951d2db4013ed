/** A real VM runtime with its own temporary directory and cgroup, for tests and benchmarks. */
import { join } from "node:path";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { qemuProgram } from "../../src/adapters/runtimes/vm/host/qemu-command.ts";
import type { VmRuntimeOptions } from "../../src/adapters/runtimes/vm/vm-containers.ts";
import { VmRuntime, vmRuntimeDefaults } from "../../src/adapters/runtimes/vm/vm-runtime.ts";
import type { ExecRequest, ExecSession } from "../../src/model/container/exec.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { missingKernel, vmGuest } from "../vm-guest.ts";
import { waitFor } from "../wait-for.ts";
import { containerPrograms } from "./machine-needs.ts";
import { makeOciRig, silentLogger, type OciRig } from "./oci-rig.ts";

export const vmPrograms = [
  ...containerPrograms,
  qemuProgram,
  "crun",
  "mkfs.erofs",
  "mkfs.ext4",
  "ip",
  "tc",
  ...missingKernel(),
];

export interface VmRig extends Pick<OciRig, "directory" | "layer" | "spec" | "dispose"> {
  readonly options: VmRuntimeOptions;
  /** Opens a runtime over the same directory. */
  open(changes?: Partial<VmRuntimeOptions>): ContainerRuntime;
}

export async function makeVmRig(): Promise<VmRig> {
  const guestDirectory = await vmGuest();
  const rig = makeOciRig();
  const options = { ...rig.options, ...vmRuntimeDefaults, root: join(rig.directory, "vm"), guestDirectory };
  const open = (changes: Partial<VmRuntimeOptions> = {}): ContainerRuntime =>
    new VmRuntime({ clock: new SystemClock(), log: silentLogger }, { ...options, ...changes });
  return {
    ...rig,
    options,
    open,
    spec: (id, args) => ({ ...rig.spec(id, args), runtime: "vm" }),
    dispose: async () => {
      const runtime = open();
      for (const { id } of await runtime.list()) await runtime.remove(id);
      await runtime.close();
      await rig.dispose();
    },
  };
}

export interface SessionResult {
  readonly stdout: string;
  readonly stderr: string;
  readonly exitCode: number;
}

/** Reads a session to its end. */
export async function resultOf(
  session: ExecSession,
  encoding: BufferEncoding = "utf8",
): Promise<SessionResult> {
  const chunks = await Array.fromAsync(session.output);
  const text = (name: string): string =>
    Buffer.concat(chunks.filter(({ stream }) => stream === name).map(({ data }) => data)).toString(encoding);
  return { stdout: text("stdout"), stderr: text("stderr"), exitCode: await session.exitCode };
}

export async function execShell(
  runtime: ContainerRuntime,
  id: string,
  script: string,
  changes: Partial<ExecRequest> = {},
): Promise<SessionResult> {
  return resultOf(
    await runtime.exec(id, { args: ["/bin/sh", "-c", script], env: [], hasInput: false, ...changes }),
  );
}

export function logOf(runtime: ContainerRuntime, id: string): Promise<readonly string[]> {
  return Array.fromAsync(
    runtime.logs(id, { follow: false, signal: new AbortController().signal }),
    ({ text }) => text,
  );
}

export async function untilLogged(runtime: ContainerRuntime, id: string, line: string): Promise<void> {
  await waitFor(`${id} prints ${line}`, async () => (await logOf(runtime, id)).includes(line));
}

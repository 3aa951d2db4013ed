/** The arguments, files and start of storage daemons: NBD servers with a pre-shared key, and monitors. */
import { type FileHandle, open } from "node:fs/promises";
import { withQmp } from "../../../linux/qmp.ts";
import type { LinkTarget } from "../../../ports/replicated-disks.ts";
import type { Descriptors, RunDirectory } from "./run-directory.ts";
import { runTool } from "./tools.ts";

/** The group ffdhe2048 of RFC 7919. Without this file, QEMU spends seconds on generating a group. */
const dhParameters = `-----BEGIN DH PARAMETERS-----
MIIBCAKCAQEA//////////+t+FRYortKmq/cViAnPTzx2LnFg84tNpWp4TZBFGQz
+8yTnc4kmz75fS/jY2MMddj2gbICrsRhetPfHtXV/WVhJDP1H18GbtCFY2VVPe0a
87VXE15/V8k1mE8McODmi3fipona8+/och3xWKE2rec1MKzKT0g6eXq8CrGCsyT7
YdEIqUuyyOP7uWrat2DX9GgdT0Kj3jlN9K5W7edjcrsZCwenyO4KbXCeAvzhzffi
7MA0BM0oNC9hkXL+nOmFg/+OTxIy7vKBg8P+OxtMb61zO7X8vC7CIAXFjvGDfRaD
ssbzSibBsu/6iGtCOGEoXJf//////////wIBAg==
-----END DH PARAMETERS-----
`;

/** Rejects values that could be taken for options of socat or for further keys. */
export function checkListener({ address, key }: Omit<LinkTarget, "port">): void {
  if (!/^[0-9a-f]{64}$/i.test(key)) throw new Error("the link's key must have 64 hexadecimal digits");
  if (!/^(?:[a-z0-9.-]{1,253}|[0-9a-f:.]{2,45})$/i.test(address))
    throw new Error(`${JSON.stringify(address)} is not an IP address or a host name`);
}

export function writeKey(run: RunDirectory, key: string, directory = "."): void {
  run.makeDirectory(directory);
  run.write(`${directory}/dh-params.pem`, dhParameters);
  run.write(`${directory}/keys.psk`, `qemu:${key}\n`);
}

/** Returns the command of the process `name`, which exports the block node `served`. */
export function serverCommand(
  name: string,
  {
    nodes,
    address,
    keyDirectory = ".",
  }: { readonly nodes: readonly string[]; readonly address: string; readonly keyDirectory?: string },
): readonly string[] {
  return [
    "qemu-storage-daemon",
    ...nodes.flatMap((node) => ["--blockdev", node]),
    ...["--object", `tls-creds-psk,id=tls,endpoint=server,dir=${keyDirectory}`],
    ...["--nbd-server", `${address},tls-creds=tls`],
    ...["--export", "nbd,id=export,node-name=served,name=copy,writable=on", "--pidfile", `${name}.ready`],
  ];
}

/**
 * Starts a daemon with a monitor on the socket `qmp` in `directory`. QEMU can hang if a client connects while the
 * socket passes from the main thread to the monitor's thread (fixed by its commit e714f1a3). With `wait=on`, the
 * first client connects before that step, and the reply to it proves that the step is over.
 */
export async function startDaemon(
  run: RunDirectory,
  name: string,
  argv: readonly string[],
  { directory = ".", ...descriptors }: Descriptors & { readonly directory?: string },
): Promise<void> {
  const monitor = ["--chardev", `socket,id=qmp,path=${directory}/qmp,server=on,wait=on`, "--monitor", "qmp"];
  // The socket's file exists before QEMU listens, and this message follows.
  const isReady = (): boolean => run.lastError(name).includes("waiting for connection");
  await run.start(name, [...argv, ...monitor], { ...descriptors, isReady });
  await withQmp(run.at(directory), async () => {});
}

/** Starts a socat that forwards one connection from the Unix socket `name` to a socat address. */
export function startRelay(run: RunDirectory, name: string, target: string): Promise<void> {
  const addresses = [`UNIX-LISTEN:${name},unlink-close=0`, target];
  // The socket file appears before socat listens, so readiness is taken from its log.
  return run.start(name, ["socat", "-d", "-d", "-t", "0", "-b", "262144", ...addresses], {
    isReady: () => run.read(`${name}.log`)?.includes("listening on") === true,
  });
}

/** The arguments for a second monitor, which writes events to stdout, also while no agent runs. */
export const eventArguments: readonly string[] = ["--chardev", "stdio,id=events", "--monitor", "events"];

/** Returns the stdin of that monitor, which enables the events and never ends. */
export async function openEventInput(run: RunDirectory): Promise<FileHandle> {
  await runTool("mkfifo", run.at("events.in"));
  const input = await open(run.at("events.in"), "r+");
  await input.write('{"execute":"qmp_capabilities"}\n');
  return input;
}

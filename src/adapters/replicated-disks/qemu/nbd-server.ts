/** NBD servers with a pre-shared key: the secondary's, and the sink that ends a link. */
import { isErrno } from "../../../linux/files.ts";
import { openLibc, SystemCallError } from "../../../linux/libc.ts";
import type { LinkTarget } from "../../../ports/replicated-disks.ts";
import type { RunDirectory } from "./run-directory.ts";

/** A fixed range, so that a firewall can allow it. The first is the registered port of NBD. */
const ports = { first: 10_809, last: 11_808 } as const;

const IPPROTO_TCP = 6;
const TCP_NODELAY = 1;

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

export function writeKey(run: RunDirectory, key: string): void {
  run.write("dh-params.pem", dhParameters);
  run.write("keys.psk", `qemu:${key}\n`);
}

/** Returns the command of the process `name`, which exports the block node `disk`. */
export function serverCommand(name: string, disk: string, address: string): readonly string[] {
  return [
    ...["qemu-storage-daemon", "--blockdev", disk],
    ...["--object", "tls-creds-psk,id=tls,endpoint=server,dir=."],
    ...["--nbd-server", `${address},tls-creds=tls`],
    ...["--export", "nbd,id=export,node-name=disk,name=copy,writable=on", "--pidfile", `${name}.ready`],
  ];
}

/** Starts a secondary's server on a free port, and returns the port. */
export async function startServer(
  run: RunDirectory,
  disk: string,
  { address, key }: Omit<LinkTarget, "port">,
): Promise<number> {
  await run.create();
  writeKey(run, key);
  const listener = listenOnFreePort(address);
  const { port } = listener;
  try {
    const socket = Number(Reflect.get(listener, "fd"));
    disableNagle(socket);
    return run
      .start("server", serverCommand("server", disk, "addr.type=fd,addr.str=3"), { socket })
      .then(() => port);
  } finally {
    // Only QEMU may accept, so the agent closes its descriptor before the event loop runs.
    listener.stop(true);
  }
}

export async function stopServer(run: RunDirectory): Promise<void> {
  await run.kill("server");
  await run.destroy();
}

function listenOnFreePort(hostname: string): Bun.TCPSocketListener {
  for (let port: number = ports.first; port <= ports.last; port++) {
    try {
      return Bun.listen({ hostname, port, socket: { data: () => {} } });
    } catch (error) {
      if (!isErrno(error, "EADDRINUSE")) throw error;
    }
  }
  throw new Error(`no TCP port from ${ports.first} to ${ports.last} is free on ${hostname}`);
}

/** Accepted connections inherit the option, so that a small reply does not wait for a delayed ACK. */
function disableNagle(socket: number): void {
  const libc = openLibc({ setsockopt: { args: ["i32", "i32", "i32", "ptr", "u32"], returns: "i32" } });
  try {
    if (libc.symbols.setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, Int32Array.of(1), 4) !== 0)
      throw new SystemCallError("setsockopt TCP_NODELAY", libc.errno());
  } finally {
    libc.close();
  }
}

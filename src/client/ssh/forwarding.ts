/**
 * Forwarding of a remote agent's socket to this machine. One `ssh -N -L` carries all connections of a
 * command. Forwarded connections do not count towards sshd's session limit.
 */
import { basename } from "node:path";
import * as v from "valibot";
import { AgentUnreachable } from "../failures.ts";
import type { AgentConnection } from "../connection/connector.ts";
import { isPlainPath, type Host } from "./host.ts";
import { logIn, refuseInterrupted, type Login, type LoginOptions } from "./login.ts";
import { noSocketName, notAnswering, notForwarded, type SocketState } from "./ssh-failures.ts";

export interface Forwarding extends AgentConnection, Pick<Login, "run" | "isOpen" | "close"> {
  readonly host: string;
  /** The remote host, with the socket that responded. */
  readonly far: Host;
  /** The fleet id as `muster status` shows it, or undefined if the agent refused the request. */
  readonly fleet: string | undefined;
}

const responseTimeoutMs = 5_000;
const inspectBytesMax = 1024 * 1024;
const statusSchema = v.pipe(v.string(), v.parseJson(), v.object({ fleet: v.string() }));

/**
 * Resolves once an agent has responded through the forwarding. On failure, cleans up and rejects with
 * AgentUnreachable or Interrupted.
 */
export async function openForwarding(host: Host, options: LoginOptions): Promise<Forwarding> {
  const login = await logIn(host, options, (user) => remoteSockets(host, user));
  try {
    for (const { near, far } of login.ends) {
      const response = await probeSocket(near, host, options.signal);
      if (response === undefined) continue;
      const status = v.safeParse(statusSchema, response);
      return {
        ...login,
        host: host.url,
        caller: ownerOf(far),
        socketPath: near,
        far: { ...host, socketPath: far },
        fleet: status.success ? status.output.fleet : undefined,
      };
    }
    const { path, state } = await inspectSockets(remoteSockets(host, login.user), login);
    throw new AgentUnreachable(notForwarded(host, { user: login.user, path }, state));
  } catch (error) {
    await login.close();
    throw error;
  }
}

/** Returns the remote sockets to try, in order. Root falls back to the socket in the default data directory. */
function remoteSockets(host: Host, user: string): readonly [string, ...string[]] {
  if (host.socketPath !== undefined) return [host.socketPath];
  const own = `/run/muster/people/${user}.sock`;
  if (!isPlainPath(own) || user.includes("/")) throw new AgentUnreachable(noSocketName(host, user));
  return user === "root" ? [own, "/var/lib/muster/muster.sock"] : [own];
}

/**
 * Returns the socket's user. A per-user socket is named after its user, and the socket in a data directory
 * belongs to root.
 */
function ownerOf(far: string): string {
  return /(?<!\/people)\/muster\.sock$/.test(far) ? "root" : basename(far, ".sock");
}

/**
 * Probes the socket and returns the response body. Any response counts, even a refusal. Returns undefined if
 * ssh closes the connection, which happens when sshd does not connect to the remote socket.
 */
async function probeSocket(
  socketPath: string,
  host: Host,
  interrupted: AbortSignal,
): Promise<string | undefined> {
  const patience = AbortSignal.timeout(responseTimeoutMs);
  try {
    const signal = AbortSignal.any([interrupted, patience]);
    return await (await fetch("http://muster/v1/status", { unix: socketPath, signal })).text();
  } catch {
    refuseInterrupted(interrupted);
    if (patience.aborted) throw new AgentUnreachable(notAnswering(host));
    return undefined;
  }
}

/**
 * Inspects the sockets with a remote shell, because sshd gives the same error for forbidden forwarding and
 * for a missing socket. The script also searches /proc/net/unix for `.agent/`: the agent binds per-user
 * sockets in that directory, and the kernel lists a socket under the path at which it was bound.
 */
async function inspectSockets(
  paths: readonly [string, ...string[]],
  login: Login,
): Promise<{ readonly path: string; readonly state: SocketState }> {
  const script = `for path in ${paths.join(" ")}; do
    if [ -d "\${path%/*}" ] && [ ! -x "\${path%/*}" ]; then state=closed
    elif [ ! -S "$path" ]; then state=missing
    elif [ ! -w "$path" ]; then state=closed
    elif grep -qF -e " $path" -e " \${path%/*}/.agent/" /proc/net/unix; then state=listening
    else state=left; fi
    echo "socket $path $state"
  done`;
  const { out } = await login.run(script, { timeoutMs: responseTimeoutMs, bytesMax: inspectBytesMax });
  const states = ["listening", "closed", "left", "missing"] as const;
  const found = states
    .flatMap((state) => paths.map((path) => ({ path, state })))
    .find(({ path, state }) => out.includes(`socket ${path} ${state}\n`));
  return found ?? { path: paths[0], state: "unknown" };
}

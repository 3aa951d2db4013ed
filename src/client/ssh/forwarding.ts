/**
 * The socket of a far agent on this machine. One `ssh -N -L` carries all connections of a command, and none of them counts among
 * the sessions of sshd.
 */
import { basename } from "node:path";
import * as v from "valibot";
import { AgentUnreachable } from "../failures.ts";
import type { Way } from "../ways.ts";
import { isPlainPath, type Host } from "./host.ts";
import { logIn, refuseInterrupted, type Login, type LoginOptions } from "./login.ts";
import { noSocketName, notAnswering, notForwarded, type SocketState } from "./ssh-failures.ts";

export interface Forwarding extends Way, Pick<Login, "run" | "isOpen" | "close"> {
  readonly host: string;
  /** The machine, with the socket that answered. */
  readonly far: Host;
  /** As `muster status` shows it; undefined when the agent refused the question. */
  readonly fleet: string | undefined;
}

const answerMs = 5_000;
const lookBytesMax = 1024 * 1024;
const statusSchema = v.pipe(v.string(), v.parseJson(), v.object({ fleet: v.string() }));

/** Resolves once an agent has answered through it. Rejects with AgentUnreachable or Interrupted, and leaves nothing then. */
export async function openForwarding(host: Host, options: LoginOptions): Promise<Forwarding> {
  const login = await logIn(host, options, (user) => farSockets(host, user));
  try {
    for (const { near, far } of login.ends) {
      const answer = await answerOf(near, host, options.signal);
      if (answer === undefined) continue;
      const status = v.safeParse(statusSchema, answer);
      return {
        ...login,
        host: host.url,
        caller: ownerOf(far),
        socketPath: near,
        far: { ...host, socketPath: far },
        fleet: status.success ? status.output.fleet : undefined,
      };
    }
    const { path, state } = await lookAt(farSockets(host, login.user), login);
    throw new AgentUnreachable(notForwarded(host, { user: login.user, path }, state));
  } catch (error) {
    await login.close();
    throw error;
  }
}

/** Returns the remote sockets to try, in order. Root falls back to the socket in the default data directory. */
function farSockets(host: Host, user: string): readonly [string, ...string[]] {
  if (host.socketPath !== undefined) return [host.socketPath];
  const own = `/run/muster/people/${user}.sock`;
  if (!isPlainPath(own) || user.includes("/")) throw new AgentUnreachable(noSocketName(host, user));
  return user === "root" ? [own, "/var/lib/muster/muster.sock"] : [own];
}

/** A person's socket has their name, and the socket in a data directory is root's. */
function ownerOf(far: string): string {
  return /(?<!\/people)\/muster\.sock$/.test(far) ? "root" : basename(far, ".sock");
}

/** Any answer will do, a refusal too. ssh closes a connection that sshd does not lead on. */
async function answerOf(
  socketPath: string,
  host: Host,
  interrupted: AbortSignal,
): Promise<string | undefined> {
  const patience = AbortSignal.timeout(answerMs);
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
 * sshd refuses a forbidden forwarding in the same words as one to a socket that is missing. So a shell there looks at the
 * sockets. The kernel lists a person's socket under the path at which the agent made it.
 */
async function lookAt(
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
  const { out } = await login.run(script, { timeoutMs: answerMs, bytesMax: lookBytesMax });
  const states = ["listening", "closed", "left", "missing"] as const;
  const found = states
    .flatMap((state) => paths.map((path) => ({ path, state })))
    .find(({ path, state }) => out.includes(`socket ${path} ${state}\n`));
  return found ?? { path: paths[0], state: "unknown" };
}

/** One connection by the system's ssh: so the user's configuration, keys, prompts and known hosts hold. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { AgentUnreachable, Interrupted } from "../failures.ts";
import { textLines } from "../text-lines.ts";
import { destinationOf, type Host } from "./host.ts";
import { PrivateDirectory } from "./private-directory.ts";
import { isFailure, noSsh, notLoggedIn } from "./ssh-failures.ts";

export interface LoginOptions {
  /** Of ssh. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Gives the opening up. */
  readonly signal: AbortSignal;
  /** Whether ssh may ask for a password, or about a host key. */
  readonly mayPrompt: boolean;
  /** Whether another machine can take over: then a silent one is given up sooner. */
  readonly hasOthers: boolean;
  /** Gets what ssh says for people while it logs in, such as a banner or "touch your key". */
  readonly tell: (line: string) => void;
}

export interface Login {
  readonly user: string;
  /** The forwarded sockets, by their paths on both sides. */
  readonly ends: readonly { readonly near: string; readonly far: string }[];
  /** Runs `sh` there over this connection. The script is its input, because the account's own shell may be of any kind. */
  run(script: string, limits: RunLimits): Promise<Ran>;
  /** False once ssh has ended. */
  isOpen(): boolean;
  close(): Promise<void>;
}

export interface RunLimits {
  readonly timeoutMs: number;
  readonly bytesMax: number;
}

export interface Ran {
  /** Null: a limit has ended it. */
  readonly code: number | null;
  readonly out: Buffer;
  readonly errors: string;
}

/** Until the machine greets, unless the user's configuration has a time. That of a proxy includes the proxy's own prompts. */
export const connectSeconds = { direct: 4, byProxy: 20 } as const;
/** ssh ends when a machine has been silent for so long. */
export const silenceSeconds = { withOthers: 6, alone: 16 } as const;
const aliveSeconds = 2;
const lookMs = 5;
const saidMax = 50;

/** `socketsOf` names the far sockets to forward. Rejects with AgentUnreachable or Interrupted, and leaves nothing then. */
export async function logIn(
  host: Host,
  options: LoginOptions,
  socketsOf: (user: string) => readonly string[] = () => [],
): Promise<Login> {
  const program = Bun.which("ssh", { PATH: options.env["PATH"] ?? "" });
  if (program === null) throw new AgentUnreachable(noSsh);
  const settings = await settingsOf(program, host, options);
  const user = settings.get("user") ?? host.user ?? "";
  const paths = socketsOf(user);
  const directory = new PrivateDirectory(options.env);
  const control = join(directory.path, "control");
  const ends = paths.map((far, index) => ({ far, near: join(directory.path, `${index}.sock`) }));
  try {
    const forwards = ends.flatMap(({ near, far }) => ["-L", `${near}:${far}`]);
    const ssh = Bun.spawn(
      [program, "-N", "-S", control, ...overrides(settings, options), ...forwards, ...destinationOf(host)],
      { env: options.env, stdio: ["ignore", "ignore", "pipe"] },
    );
    directory.hold(ssh);
    await loggedIn(ssh, { host, control }, options);
    return {
      user,
      ends,
      run: (script, limits) => runOver([program, "-S", control], script, { ...options, ...limits }),
      isOpen: () => ssh.exitCode === null && ssh.signalCode === null,
      close: () => directory.remove(),
    };
  } catch (error) {
    await directory.remove();
    throw error;
  }
}

async function runOver(
  ssh: readonly string[],
  script: string,
  { env, signal, timeoutMs, bytesMax }: LoginOptions & RunLimits,
): Promise<Ran> {
  // Without the open connection it is to fail, and not to log in anew.
  const shell = Bun.spawn([...ssh, "-F", "/dev/null", "-T", "-o", "ProxyCommand=false", "--", "open", "sh"], {
    env,
    signal,
    timeout: timeoutMs,
    maxBuffer: bytesMax,
    killSignal: "SIGKILL",
    stdio: [new Blob([script]), "pipe", "pipe"],
  });
  const output = Promise.all([new Response(shell.stdout).arrayBuffer(), shell.stderr.text()]);
  output.catch(() => {});
  await shell.exited;
  refuseInterrupted(signal);
  // The connection's ssh holds the pipes for as long as the far command runs.
  if (shell.exitCode === null) return { code: null, out: Buffer.alloc(0), errors: "" };
  const [out, errors] = await output;
  return { code: shell.exitCode, out: Buffer.from(out), errors };
}

/** What the user's configuration says of the host, by keys in lower case. `-G` connects to nothing. */
async function settingsOf(
  program: string,
  host: Host,
  { env, signal }: LoginOptions,
): Promise<ReadonlyMap<string, string>> {
  const ssh = Bun.spawn([program, "-G", "-T", ...destinationOf(host)], {
    env,
    signal,
    stdio: ["ignore", "pipe", "pipe"],
  });
  const [out, said, code] = await Promise.all([ssh.stdout.text(), ssh.stderr.text(), ssh.exited]);
  refuseInterrupted(signal);
  if (code !== 0) throw new AgentUnreachable(notLoggedIn(host, said.trim().split(/\r?\n/).slice(0, 1)));
  return new Map([...out.matchAll(/^(\S+) (.*)$/gm)].map(([, key = "", value = ""]) => [key, value]));
}

/** Settings that come before the user's. */
function overrides(settings: ReadonlyMap<string, string>, options: LoginOptions): readonly string[] {
  const isSet = (key: string): boolean => !/^(none|no|false|0)$/.test(settings.get(key) ?? "none");
  const byProxy = isSet("proxyjump") || isSet("proxycommand");
  const silence = options.hasOthers ? silenceSeconds.withOthers : silenceSeconds.alone;
  return [
    // A connection of its own: a shared one would keep the forwarding when the command has ended.
    "ControlMaster=yes",
    "ControlPersist=no",
    // Older releases of ssh refuse the word.
    ...(isSet("forkafterauthentication") ? ["ForkAfterAuthentication=no"] : []),
    // Another ssh may have the ports that the configuration forwards.
    "ExitOnForwardFailure=no",
    "ClearAllForwardings=no",
    "StreamLocalBindMask=0177",
    `ServerAliveInterval=${aliveSeconds}`,
    `ServerAliveCountMax=${silence / aliveSeconds - 1}`,
    ...(isSet("connecttimeout") ? [] : [`ConnectTimeout=${connectSeconds[byProxy ? "byProxy" : "direct"]}`]),
    ...(/^(SILENT|QUIET|FATAL)$/.test(settings.get("loglevel") ?? "") ? ["LogLevel=ERROR"] : []),
    ...(options.mayPrompt ? [] : ["BatchMode=yes"]),
  ].flatMap((setting) => ["-o", setting]);
}

/** ssh makes its control socket after the login, when the forwarded ones listen. A prompt may take any time. */
async function loggedIn(
  ssh: Bun.Subprocess<"ignore", "ignore", "pipe">,
  { host, control }: { readonly host: Host; readonly control: string },
  { signal, tell }: LoginOptions,
): Promise<void> {
  const said: string[] = [];
  let isLoggingIn = true;
  const listen = async (): Promise<void> => {
    for await (const text of textLines(ssh.stderr)) {
      const line = text.trimEnd();
      if (!isLoggingIn || line === "") continue;
      if (said.push(line) > saidMax) said.shift();
      if (!isFailure(line)) tell(line);
    }
  };
  const heard = listen().catch(() => {});
  let proxies: readonly number[] = [];
  while (!existsSync(control)) {
    refuseInterrupted(signal);
    if (ssh.exitCode !== null || ssh.signalCode !== null) {
      // ssh that gives up leaves a proxy behind which still tries to connect.
      for (const pid of proxies) end(pid);
      await Promise.race([heard, Bun.sleep(200)]);
      refuseInterrupted(signal);
      throw new AgentUnreachable(notLoggedIn(host, said));
    }
    proxies = childrenOf(ssh.pid) ?? proxies;
    await Bun.sleep(lookMs);
  }
  isLoggingIn = false;
}

/** Undefined when there are none, as for a process that has just ended. */
function childrenOf(pid: number): readonly number[] | undefined {
  try {
    const text = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").trim();
    if (text !== "") return text.split(" ").map(Number);
    // A living process has none: those of before have ended, and their numbers are free.
    return /\) Z /.test(readFileSync(`/proc/${pid}/stat`, "utf8")) ? undefined : [];
  } catch {
    return undefined;
  }
}

function end(pid: number): void {
  try {
    process.kill(pid);
  } catch {
    // It has ended with ssh.
  }
}

export function refuseInterrupted(signal: AbortSignal): void {
  if (signal.aborted) throw new Interrupted("interrupted before the machine had answered");
}

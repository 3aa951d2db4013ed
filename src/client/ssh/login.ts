/**
 * Opens a connection with the system's ssh, so that the user's configuration, keys, prompts and known hosts
 * apply.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { AgentUnreachable, Interrupted } from "../failures.ts";
import { textLines } from "../streams/text-lines.ts";
import { destinationOf, type Host } from "./host.ts";
import { listChildren, PrivateDirectory } from "./private-directory.ts";
import { isFailure, noSsh, notLoggedIn } from "./ssh-failures.ts";

export interface LoginOptions {
  /** The environment for ssh. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Cancels the login. */
  readonly signal: AbortSignal;
  /** Whether ssh may ask for a password, or about a host key. */
  readonly mayPrompt: boolean;
  /** Whether another machine can take over. If so, an unresponsive machine is abandoned sooner. */
  readonly hasOthers: boolean;
  /** Receives ssh's messages to the user during login, such as a banner or "touch your key". */
  readonly report: (line: string) => void;
}

export interface Login {
  readonly user: string;
  /** The local and remote paths of the forwarded sockets. */
  readonly ends: readonly { readonly near: string; readonly far: string }[];
  /**
   * Runs a script with the remote `sh`. The script is passed on stdin, because the account's login shell may
   * have any syntax. If `command` is given, the login shell runs that instead of `sh`, with `input` on stdin.
   */
  run(input: string | Blob, limits: RunLimits, command?: string): Promise<RunResult>;
  /** Returns false once ssh has exited. */
  isOpen(): boolean;
  close(): Promise<void>;
}

export interface RunLimits {
  readonly timeoutMs: number;
  readonly bytesMax: number;
}

export interface RunResult {
  /** Null if the command was killed for exceeding a limit. */
  readonly code: number | null;
  readonly out: Buffer;
  readonly errors: string;
}

/**
 * Default ConnectTimeout, unless the user's configuration sets one. With a proxy, it includes the time for
 * the proxy's prompts.
 */
const connectSeconds = { direct: 4, byProxy: 20 } as const;
/** ssh exits after the remote machine has been unresponsive for this long. */
const silenceSeconds = { withOthers: 6, alone: 16 } as const;
const aliveSeconds = 2;
const pollIntervalMs = 5;
const proxyPollIntervalMs = 100;
const stderrLinesMax = 50;

/**
 * Logs in to the host. `socketsOf` returns the remote sockets to forward. On failure, cleans up and rejects
 * with AgentUnreachable or Interrupted.
 */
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
    await loggedIn(ssh, { host, control, byProxy: usesProxy(settings) }, options);
    return {
      user,
      ends,
      run: (input, limits, command = "sh") =>
        runOver([program, "-S", control], command, input, { ...options, ...limits }),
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
  command: string,
  input: string | Blob,
  { env, signal, timeoutMs, bytesMax }: LoginOptions & RunLimits,
): Promise<RunResult> {
  // `ProxyCommand=false` makes ssh fail, instead of logging in again, if the control connection is gone.
  const shell = Bun.spawn(
    [...ssh, "-F", "/dev/null", "-T", "-o", "ProxyCommand=false", "--", "open", command],
    {
      env,
      signal,
      timeout: timeoutMs,
      maxBuffer: bytesMax,
      killSignal: "SIGKILL",
      stdio: [typeof input === "string" ? new Blob([input]) : input, "pipe", "pipe"],
    },
  );
  const output = Promise.all([new Response(shell.stdout).arrayBuffer(), shell.stderr.text()]);
  output.catch(() => {});
  await shell.exited;
  refuseInterrupted(signal);
  // Do not wait for the output: the master ssh keeps the pipes open as long as the remote command runs.
  if (shell.exitCode === null) return { code: null, out: Buffer.alloc(0), errors: "" };
  const [out, errors] = await output;
  return { code: shell.exitCode, out: Buffer.from(out), errors };
}

/** Returns the user's ssh settings for the host, with lower-case keys. `ssh -G` does not connect. */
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
  const [out, stderrLines, code] = await Promise.all([ssh.stdout.text(), ssh.stderr.text(), ssh.exited]);
  refuseInterrupted(signal);
  if (code !== 0)
    throw new AgentUnreachable(notLoggedIn(host, stderrLines.trim().split(/\r?\n/).slice(0, 1)));
  return new Map([...out.matchAll(/^(\S+) (.*)$/gm)].map(([, key = "", value = ""]) => [key, value]));
}

function isSet(settings: ReadonlyMap<string, string>, key: string): boolean {
  return !/^(none|no|false|0)$/.test(settings.get(key) ?? "none");
}

function usesProxy(settings: ReadonlyMap<string, string>): boolean {
  return isSet(settings, "proxyjump") || isSet(settings, "proxycommand");
}

/** Returns the ssh options that override the user's configuration. */
function overrides(settings: ReadonlyMap<string, string>, options: LoginOptions): readonly string[] {
  const byProxy = usesProxy(settings);
  const silence = options.hasOthers ? silenceSeconds.withOthers : silenceSeconds.alone;
  return [
    // Use a dedicated ssh connection. A shared connection would keep the forwarding after the command exits.
    "ControlMaster=yes",
    "ControlPersist=no",
    // Older ssh releases reject this option, so pass it only if the user has set it.
    ...(isSet(settings, "forkafterauthentication") ? ["ForkAfterAuthentication=no"] : []),
    // Do not exit if a forwarding fails: another ssh process may already use the ports that the user's
    // configuration forwards.
    "ExitOnForwardFailure=no",
    "ClearAllForwardings=no",
    "StreamLocalBindMask=0177",
    `ServerAliveInterval=${aliveSeconds}`,
    `ServerAliveCountMax=${silence / aliveSeconds - 1}`,
    ...(isSet(settings, "connecttimeout")
      ? []
      : [`ConnectTimeout=${connectSeconds[byProxy ? "byProxy" : "direct"]}`]),
    ...(/^(SILENT|QUIET|FATAL)$/.test(settings.get("loglevel") ?? "") ? ["LogLevel=ERROR"] : []),
    ...(options.mayPrompt ? [] : ["BatchMode=yes"]),
  ].flatMap((setting) => ["-o", setting]);
}

/**
 * Waits for the control socket, which ssh creates after login, once the forwarded sockets listen. There is no
 * timeout, because a prompt may take any time.
 */
async function loggedIn(
  ssh: Bun.Subprocess<"ignore", "ignore", "pipe">,
  { host, control, byProxy }: { readonly host: Host; readonly control: string; readonly byProxy: boolean },
  { signal, report }: LoginOptions,
): Promise<void> {
  const stderrLines: string[] = [];
  let isLoggingIn = true;
  const listen = async (): Promise<void> => {
    for await (const text of textLines(ssh.stderr)) {
      const line = text.trimEnd();
      if (!isLoggingIn || line === "") continue;
      if (stderrLines.push(line) > stderrLinesMax) stderrLines.shift();
      if (!isFailure(line)) report(line);
    }
  };
  const listening = listen().catch(() => {});
  // The newest listing may be from after the exit of ssh, and the pids of older listings may have been reused.
  let listings: readonly (readonly number[])[] = [];
  let listedAt = -Infinity;
  while (!existsSync(control)) {
    refuseInterrupted(signal);
    if (ssh.exitCode !== null || ssh.signalCode !== null) {
      // A failed ssh leaves its proxy process behind, still trying to connect.
      for (const pid of new Set(listings.flat())) end(pid);
      await Promise.race([listening, Bun.sleep(200)]);
      refuseInterrupted(signal);
      throw new AgentUnreachable(notLoggedIn(host, stderrLines));
    }
    if (byProxy && performance.now() - listedAt >= proxyPollIntervalMs) {
      listings = [...listings.slice(-1), await childrenOf(ssh.pid)];
      listedAt = performance.now();
    }
    await Bun.sleep(pollIntervalMs);
  }
  isLoggingIn = false;
}

async function childrenOf(pid: number): Promise<readonly number[]> {
  const shell = Bun.spawn(["/bin/sh", "-c", `pid=$0; ${listChildren}`, String(pid)], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  return ((await shell.stdout.text()).match(/\d+/g) ?? []).map(Number);
}

function end(pid: number): void {
  try {
    process.kill(pid);
  } catch {
    // The proxy has already exited with ssh.
  }
}

export function refuseInterrupted(signal: AbortSignal): void {
  if (signal.aborted) throw new Interrupted("interrupted before the machine responded");
}

/** Starts conmon, which runs the OCI runtime's `create` and stays as the container's monitor. */
import { closeSync, statSync, writeSync } from "node:fs";
import type { Subprocess } from "bun";
import { defined } from "../../../model/assert.ts";
import type { BundlePaths, RuntimeDirectories } from "./bundle/layout.ts";

export interface ConmonOptions {
  readonly conmonPath: string;
  readonly runtimePath: string;
  readonly logBytesMax: number;
  /** Global arguments for the runtime. The default sets its state directory with `--root`. */
  readonly runtimeArgs?: readonly string[];
  readonly runtimeEnvironment?: Readonly<Record<string, string>>;
  /** Keeps the container's stdin open across attach sessions. */
  readonly stdin?: boolean;
  /** Closes the container's stdin when the first attached client ends its input. */
  readonly hasOneCaller?: boolean;
  readonly terminal?: boolean;
  /** The file with the pid that conmon waits for. Defaults to the bundle's `pid`. */
  readonly pidFile?: string;
}

/** The pid of the container's init process, or the runtime's error message. */
export type ConmonResult =
  { readonly ok: true; readonly pid: number } | { readonly ok: false; readonly detail: string };

/** A started conmon that waits on its start pipe, so that its startup overlaps with preparing the bundle. */
export interface WaitingConmon {
  /** Lets conmon proceed, and resolves once the OCI runtime has created the container. */
  create(): Promise<ConmonResult>;
  /** Kills conmon without creating a container. */
  abandon(): void;
}

/**
 * Starts conmon, which at this point needs only the bundle directory and the log. conmon waits until `create`
 * is called, then daemonizes and reports the result on file descriptor 3. Only PATH is passed on from the
 * agent's environment.
 */
export function startConmon(
  id: string,
  paths: BundlePaths,
  directories: RuntimeDirectories,
  options: ConmonOptions,
): WaitingConmon {
  const child = Bun.spawn(
    [
      options.conmonPath,
      ...["--api-version", "1", "--cid", id, "--cuuid", id, "--name", id],
      ...["--runtime", options.runtimePath],
      ...(options.runtimeArgs ?? [`--root=${directories.runtime}`]).map((one) => `--runtime-arg=${one}`),
      ...["--bundle", paths.directory, "--container-pidfile", options.pidFile ?? paths.pid],
      ...["--conmon-pidfile", paths.conmonPid],
      ...["--log-path", `k8s-file:${paths.log}`],
      ...["--log-size-max", String(options.logBytesMax - bytesOf(paths.log))],
      ...["--exit-dir", directories.exits, "--persist-dir", paths.directory],
      ...["--socket-dir-path", paths.directory, "--full-attach"],
      ...["--log-level", "error", "--no-sync-log"],
      ...(options.stdin === true ? ["--stdin"] : []),
      ...(options.stdin === true && options.hasOneCaller !== true ? ["--leave-stdin-open"] : []),
      ...(options.terminal === true ? ["--terminal"] : []),
    ],
    {
      cwd: paths.directory,
      env: {
        ...options.runtimeEnvironment,
        PATH: process.env["PATH"] ?? "/usr/sbin:/usr/bin:/sbin:/bin",
        _OCI_SYNCPIPE: "3",
        _OCI_STARTPIPE: "4",
        // Resolve symbols before conmon forks (ld.so(8)). With lazy binding, the long-lived process would map
        // its libraries' symbol tables and use 20% more memory.
        LD_BIND_NOW: "1",
      },
      stdio: ["ignore", "ignore", "pipe", "pipe", "pipe"],
    },
  );
  const syncFd = defined(child.stdio[3], "a pipe from conmon");
  const startFd = defined(child.stdio[4], "a pipe to conmon");
  return {
    create: () => {
      try {
        writeSync(startFd, "\n");
      } catch {
        // conmon has already exited, with the reason on stderr.
      }
      closeSync(startFd);
      return readResult(child, syncFd);
    },
    abandon: () => {
      child.kill("SIGKILL");
      closeSync(startFd);
      closeSync(syncFd);
    },
  };
}

async function readResult(
  child: Subprocess<"ignore", "ignore", "pipe">,
  syncFd: number,
): Promise<ConmonResult> {
  try {
    const line = await readLine(syncFd);
    if (line === undefined) {
      const stderr = await new Response(child.stderr).text();
      return {
        ok: false,
        detail: stderr.trim() || `conmon exited with ${await child.exited}`,
      };
    }
    // Wait for conmon's initial process, which writes the daemon's pid file just before it exits. With a fast
    // OCI runtime, the result can arrive before that file exists.
    await child.exited;
    await child.stderr.cancel();
    return parseResult(line);
  } finally {
    closeSync(syncFd);
  }
}

/**
 * Returns the size of the log inherited from a replaced container. conmon does not count existing content
 * towards `--log-size-max`.
 */
function bytesOf(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0;
}

/** Reads one line without waiting for EOF, because conmon keeps the pipe open until it exits. */
async function readLine(fd: number): Promise<string | undefined> {
  const decoder = new TextDecoder();
  let text = "";
  for await (const chunk of Bun.file(fd).stream()) {
    text += decoder.decode(chunk, { stream: true });
    const end = text.indexOf("\n");
    if (end !== -1) return text.slice(0, end);
  }
  return text === "" ? undefined : text;
}

function parseResult(line: string): ConmonResult {
  const unclear: ConmonResult = {
    ok: false,
    detail: `unexpected response from conmon: ${line}`,
  };
  try {
    const result: unknown = JSON.parse(line);
    if (typeof result !== "object" || result === null) return unclear;
    if ("data" in result && typeof result.data === "number" && result.data > 0)
      return { ok: true, pid: result.data };
    if ("message" in result && typeof result.message === "string")
      return { ok: false, detail: result.message.trim() };
    return unclear;
  } catch {
    return unclear;
  }
}

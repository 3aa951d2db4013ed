/** Reads the output of one restic process, and ends a process that makes no progress. */
import { formatDuration } from "../../../format/duration.ts";
import type { ExecSession } from "../../../model/container/exec.ts";
import { sanitize } from "../../../model/sanitize.ts";
import { sftpCauses } from "./sftp.ts";

export interface ResticResult {
  /** Undefined if the process was killed for lack of progress. */
  readonly exitCode: number | undefined;
  /** Without progress lines. */
  readonly stdout: string;
  /** Only the end of the stream. */
  readonly stderr: string;
  readonly idleMs: number;
}

/** Runs restic with these arguments, and kills it after `idleMs` without progress or after `retriesMax` failed requests. */
export type Restic = (args: readonly string[], idleMs: number, retriesMax?: number) => Promise<ResticResult>;

/** Runs another program in restic's container. */
export type Program = (args: readonly string[]) => Promise<ResticResult>;

const stdoutLengthMax = 32 * 1024 * 1024;
/** Enough for the names of some thousand damaged files. */
export const stderrLengthMax = 1024 * 1024;
/** Only the last errors explain a failure. */
const causeLengthMax = 8 * 1024;
const progressLine = /^(\[[\d:]+\]|\{"message_type":"status")/;
/** The parts of a progress line that also change while restic hangs. */
const clockFields = /^\[[\d:]+\]|"seconds_\w+":\d+,|"current_files":.*/g;

/** Rejects if the session breaks. */
export async function readResult(
  session: Pick<ExecSession, "output" | "exitCode" | "kill">,
  idleMs: number,
  retriesMax = Infinity,
): Promise<ResticResult> {
  const idle = Promise.withResolvers<undefined>();
  const timer = setTimeout(idle.resolve, idleMs);
  const [decoder, errorDecoder] = [new TextDecoder(), new TextDecoder()];
  let [stdout, stderr, partialLine, progress] = ["", "", "", ""];
  const readLine = (line: string): void => {
    if (!progressLine.test(line)) stdout += `${line}\n`;
    const latest = line.replaceAll(clockFields, "");
    if (latest !== progress) timer.refresh();
    progress = latest;
  };
  const read = async (): Promise<number> => {
    for await (const { stream, data } of session.output) {
      // Errors are not progress, because restic prints one for each retry.
      if (stream === "stderr")
        stderr = (stderr + errorDecoder.decode(data, { stream: true })).slice(-stderrLengthMax);
      else {
        const lines = (partialLine + decoder.decode(data, { stream: true })).split("\n");
        partialLine = lines.pop() ?? "";
        lines.filter(Boolean).forEach(readLine);
      }
      if (retriesMax < Infinity && stderr.split("retrying after").length > retriesMax)
        idle.resolve(undefined);
      if (stdout.length + partialLine.length > stdoutLengthMax)
        throw new Error("restic printed more than 32 MiB");
    }
    return session.exitCode;
  };
  try {
    const exitCode = await Promise.race([read(), idle.promise]);
    return { exitCode, stdout: stdout + partialLine, stderr, idleMs };
  } finally {
    clearTimeout(timer);
    session.kill();
  }
}

const causes: readonly (readonly [RegExp, string])[] = [
  [/wrong password or no key found/, "the password does not open the repository"],
  [/already locked/, "another restic process has locked the repository"],
  [
    /Save\(.*(no space left|insufficient storage|quota|storage ?full|minimum free|cap exceeded)/i,
    "the repository is full",
  ],
  [/decrypting blob .* failed/, "a stored object is corrupt"],
  [
    /Data seems to be missing/,
    "restic frees no space until each damaged backup has expired, or is removed with restic forget",
  ],
  ...sftpCauses,
  [/x509:/, "the repository's certificate is not trusted (ca=@FILE adds a private CA)"],
  [/dial tcp|no such host|connection reset/, "the repository is unreachable"],
  [
    /blob not removed.*403/,
    "the repository refuses to delete backups (keep=all suits an append-only server)",
  ],
  [/access ?denied|access key|signature|unauthorized|forbidden/i, "the storage service refuses the keys"],
  [/Save\(/, "the repository refuses writes, and may be full"],
  [/retrying after/, "requests to the repository fail"],
];

/** Returns the cause of a failure as one line, followed by restic's own words. */
export function formatFailure({ exitCode, idleMs, ...result }: ResticResult, command?: string): string {
  const stderr = result.stderr.slice(-causeLengthMax);
  const lines = stderr.split("\n").filter((line) => line.trim() !== "");
  const [pattern, cause] = causes.find(([one]) => one.test(stderr)) ?? [/Fatal|error/];
  const line = lines.find((one) => pattern.test(one)) ?? lines.at(-1) ?? "";
  const detail = (/"message":"(.*?)(?:\\n|"[,}])/.exec(line)?.[1] ?? line).replaceAll(
    /Fatal: |^.* retrying after \S+ /g,
    "",
  );
  const exits: Readonly<Record<number, string>> = {
    ...(command === "backup" && { 3: "restic could not read every file" }),
    ...(command === "forget" && { 3: "the repository refuses to delete backups" }),
    137: "restic was killed, possibly for lack of memory",
  };
  const summary =
    exitCode === undefined
      ? (cause ?? `the repository has not responded for ${formatDuration(idleMs)}`)
      : (exits[exitCode] ?? cause ?? `restic exited with ${exitCode}`);
  return sanitize(detail === "" ? summary : `${summary}: ${detail}`);
}

/** The choice of a Muster binary for a remote machine, and its installation there. */
import { randomUUID } from "node:crypto";
import { statSync } from "node:fs";
import { dirname } from "node:path";
import { CommandFailure } from "../../../../client/failures.ts";
import type { RootShell } from "../../../../client/ssh/root-shell.ts";
import { formatBytes } from "../../../../format/bytes.ts";
import { shellQuote } from "../../../../format/shell-quote.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import { usageFailure } from "../../../terminal/failure.ts";
import { childCommand } from "../../self-command.ts";
import type { MachineState } from "./machine-state.ts";

export interface Binaries {
  /** Local paths, by the output of `uname -sm`. Empty if the CLI runs from source and has no `--binary`. */
  readonly paths: ReadonlyMap<string, string>;
  readonly areExplicit: boolean;
}

/** `elfMachine` is `e_machine` of elf(5), and `target` is the flag of scripts/build.ts. */
const platforms = [
  { name: "Linux x86_64", elfMachine: 62, target: "x64" },
  { name: "Linux aarch64", elfMachine: 183, target: "arm64" },
];
const binDirectory = "/usr/local/bin";
const copyTimeoutMs = 3_600_000;

/** Checks the files of `--binary`. Without any, returns the running binary. */
export async function findBinaries(given: readonly string[]): Promise<Binaries> {
  const own = childCommand();
  const areExplicit = given.length > 0;
  const paths = new Map<string, string>();
  for (const path of areExplicit || own.length > 1 ? given : own) {
    const platform = await platformOf(path);
    if (paths.has(platform)) throw usageFailure(`--binary names two files for ${platform}`);
    paths.set(platform, path);
  }
  return { paths, areExplicit };
}

async function platformOf(path: string): Promise<string> {
  const header = Buffer.alloc(20);
  try {
    if (statSync(path).isFile()) header.set(await Bun.file(path).slice(0, header.length).bytes());
  } catch (error) {
    throw usageFailure(`cannot read the binary ${path}: ${errorMessage(error)}`);
  }
  const platform = platforms.find(({ elfMachine }) => elfMachine === header.readUInt16LE(18));
  if (platform !== undefined && header.toString("latin1", 0, 4) === "\x7fELF") return platform.name;
  throw usageFailure(
    `${path} is not a Linux executable for x86-64 or arm64`,
    "pass the self-contained binary, such as dist/muster, and not a package or a script",
  );
}

/** Installs a binary if the machine needs one, and returns the remote path of the program to run. */
export async function provideBinary(
  shell: RootShell,
  { platform, program, member }: MachineState,
  { paths, areExplicit }: Binaries,
  report: (line: string) => Promise<void>,
): Promise<string> {
  const path = paths.get(platform);
  // A member keeps its release, because an older one may be unable to open the member's data.
  if (program !== undefined && !areExplicit && (member !== undefined || path === undefined)) {
    await report(`using the machine's own ${program}`);
    return program;
  }
  if (path === undefined) throw noBinary(shell.host.url, platform, [...paths.keys()]);
  const digest = await digestOf(path);
  if (program !== undefined && (await shell.run(`sha256sum <${shellQuote(program)}`)).out.startsWith(digest))
    return program;
  const target = `${binDirectory}/muster`;
  await report(`copying ${formatBytes(Bun.file(path).size)} to ${target}`);
  await uploadFile(shell, { path, digest }, target, checkProgram);
  if (program !== undefined && program !== target)
    await report(`warning: the machine also has another build, ${program}`);
  return target;
}

/** Returns a local file's SHA-256. */
export async function digestOf(path: string): Promise<string> {
  const hasher = new Bun.CryptoHasher("sha256");
  for await (const chunk of Bun.file(path).stream()) hasher.update(chunk);
  return hasher.digest("hex");
}

/** Returns the commands that make a remote file executable, and exit unless it runs as Muster. */
export function checkProgram(file: string): readonly string[] {
  return [
    `chmod 755 ${file}`,
    `${file} --version | grep -q "^[0-9].* (.*)" || { echo "the file is not Muster, or needs a 64-bit system with glibc" >&2; exit 1; }`,
  ];
}

/** Replaces `target`, a path that needs no quoting, once the copy is complete and has passed `check`. */
export async function uploadFile(
  shell: Pick<RootShell, "pipe" | "host">,
  { path, digest }: { readonly path: string; readonly digest: string },
  target: string,
  check: (file: string) => readonly string[] = () => [],
): Promise<void> {
  const directory = dirname(target);
  const part = `${directory}/.muster-${randomUUID()}.part`;
  const script = [
    `set -e; trap "rm -f ${part}" EXIT; trap "exit 1" HUP PIPE TERM`,
    // A power cut leaves the partial file of an earlier run behind.
    `mkdir -p ${directory}; rm -f ${directory}/.muster-*.part; cat >${part}`,
    `sha256sum ${part} | grep -q ^${digest} || { echo "the copy has a different SHA-256" >&2; exit 1; }`,
    ...check(part),
    `sync -f ${part}; mv -fT ${part} ${target}`,
  ];
  const { ok, errors } = await shell.pipe(Bun.file(path), script.join("; "), copyTimeoutMs);
  if (!ok)
    throw new CommandFailure({
      code: "failed",
      message: `cannot install ${target} on ${shell.host.url}: ${errors}`,
      next: "fix the cause, and run the command again",
    });
}

export function noBinary(url: string, platform: string, available: readonly string[]): CommandFailure {
  const target = platforms.find(({ name }) => name === platform)?.target;
  if (target === undefined)
    return new CommandFailure({
      code: "unsupported",
      message: `${url} runs ${platform}, but Muster needs Linux on x86-64 or arm64`,
      next: "install a 64-bit Linux system on that machine",
    });
  return new CommandFailure({
    code: "unsupported",
    message:
      available.length === 0
        ? `${url} has no Muster, and this client runs from source or from npm, so it has no binary to copy`
        : `${url} runs ${platform}, but the binary is for ${available.join(" and ")}`,
    next: `pass --binary FILE, which bun scripts/build.ts --target ${target} builds in a clone of the repository; or install Muster on that machine first`,
  });
}

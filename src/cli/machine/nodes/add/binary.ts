/** The choice of a Muster binary for a remote machine, and its installation there. */
import { randomUUID } from "node:crypto";
import { statSync } from "node:fs";
import { dirname } from "node:path";
import { CommandFailure } from "../../../../client/failures.ts";
import type { RootShell } from "../../../../client/ssh/root-shell.ts";
import { formatBytes } from "../../../../format/bytes.ts";
import { shellQuote } from "../../../../format/shell-quote.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import { isLinux } from "../../../linux-commands.ts";
import type { CliContext } from "../../../terminal/console.ts";
import { usageFailure } from "../../../terminal/failure.ts";
import { childCommand } from "../../self-command.ts";
import type { Reporter } from "../root-login.ts";
import type { MachineState } from "./machine-state.ts";
import { builtInDownloads, Release, releaseFileName, type Binary } from "./release.ts";

/** Disposal removes the downloaded files. */
export interface Binaries extends AsyncDisposable {
  /** By the output of `uname -sm`. Empty if the CLI runs from source and has no `--binary`. */
  readonly byPlatform: ReadonlyMap<string, Binary>;
  readonly areExplicit: boolean;
  /** The address of this build's release folder, if it has one. */
  readonly releaseUrl: string | undefined;
}

/** `elfMachine` is `e_machine` of elf(5), and `target` is the flag of scripts/build.ts. */
const platforms = [
  { name: "Linux x86_64", elfMachine: 62, target: "x64" },
  { name: "Linux aarch64", elfMachine: 183, target: "arm64" },
];
export const noBinaryReason = "it runs from source or from npm, or is a macOS build outside a release";
const binDirectory = "/usr/local/bin";
const copyTimeoutMs = 3_600_000;

/** Checks the files of `--binary`. Without any, returns the running binary and the others of its release. */
export async function findBinaries(
  given: readonly string[],
  context: CliContext,
  downloads = builtInDownloads,
): Promise<Binaries> {
  const areExplicit = given.length > 0;
  const byPlatform = new Map<string, Binary>();
  for (const path of areExplicit ? given : ownLinuxBinary(context)) {
    const platform = await platformOf(path);
    if (byPlatform.has(platform)) throw usageFailure(`--binary names two files for ${platform}`);
    byPlatform.set(platform, await localBinary(path));
  }
  const url = context.env["MUSTER_RELEASE_URL"] || downloads?.url;
  const release =
    areExplicit || downloads === undefined || url === undefined
      ? undefined
      : new Release({ ...downloads, url }, context.env, context.console.interrupted);
  for (const { name, target } of platforms) {
    const binary = byPlatform.get(name) ?? release?.binary(target);
    if (binary !== undefined) byPlatform.set(name, binary);
  }
  return {
    byPlatform,
    areExplicit,
    releaseUrl: release?.url,
    [Symbol.asyncDispose]: async () => release?.removeFiles(),
  };
}

function ownLinuxBinary(context: CliContext): readonly string[] {
  const own = isLinux(context) ? childCommand() : [];
  return own.length === 1 ? own : [];
}

export async function localBinary(path: string): Promise<Binary> {
  return { digest: await digestOf(path), open: async () => path };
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
  binaries: Binaries,
  report: Reporter,
): Promise<string> {
  const binary = binaries.byPlatform.get(platform);
  // A member keeps its release, because an older one may be unable to open the member's data.
  if (program !== undefined && !binaries.areExplicit && (member !== undefined || binary === undefined)) {
    await report(`using the machine's own ${program}`);
    return program;
  }
  if (binary === undefined) throw noBinary(shell.host.url, platform, binaries);
  const { digest } = binary;
  if (program !== undefined && (await shell.run(`sha256sum <${shellQuote(program)}`)).out.startsWith(digest))
    return program;
  const path = await binary.open(report);
  const target = `${binDirectory}/muster`;
  await report(`copying ${formatBytes(Bun.file(path).size)} to ${target}`);
  await uploadFile(shell, { path, digest }, target, checkProgram);
  if (program !== undefined && program !== target)
    await report(`warning: the machine also has another build, ${program}`);
  return target;
}

/** Returns a local file's SHA-256. */
async function digestOf(path: string): Promise<string> {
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

export function noBinary(
  url: string,
  platform: string,
  { byPlatform, releaseUrl }: Binaries,
): CommandFailure {
  const target = platforms.find(({ name }) => name === platform)?.target;
  if (target === undefined)
    return new CommandFailure({
      code: "unsupported",
      message: `${url} runs ${platform}, but Muster needs Linux on x86-64 or arm64`,
      next: "install a 64-bit Linux system on that machine",
    });
  const available = [...byPlatform.keys()];
  return new CommandFailure({
    code: "unsupported",
    message:
      available.length === 0
        ? `${url} has no Muster, and this client has no binary to copy, because ${noBinaryReason}`
        : `${url} runs ${platform}, but the binary is for ${available.join(" and ")}`,
    next:
      releaseUrl === undefined
        ? `pass --binary FILE, which bun scripts/build.ts --target ${target} builds in a clone of the repository; or install Muster on that machine first`
        : `download ${releaseUrl}/${releaseFileName(target)}, check it against the release's SHA256SUMS, and pass it with --binary FILE`,
  });
}

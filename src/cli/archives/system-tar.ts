/** Packs and unpacks local files with the system's tar: GNU tar on Linux, and bsdtar on macOS. */
import { utimesSync } from "node:fs";
import { CommandFailure } from "../../client/failures.ts";
import { runProgram } from "../../linux/run-program.ts";
import { ArchiveError, formatArchiveError, TarReader, type TarEntry } from "../../linux/tar-reader.ts";
import { tarEnd, tarHeader, tarPadding, type TarHeader } from "../../linux/tar-writer.ts";
import { EntryNames, foldingIn } from "./entry-names.ts";

/** A volume also keeps its holes, extended attributes and exact times. */
export type Content = "files" | "volume";

/** The message is tar's reason. */
export class TarFailure extends Error {
  override readonly name = "TarFailure";
}

interface Flags {
  readonly create: Readonly<Record<Content, readonly string[]>>;
  readonly extract: Readonly<Record<Content, readonly string[]>>;
}

const gnuAttributes = ["--xattrs", "--xattrs-include=*"];
const gnuFlags: Flags = {
  create: {
    // GNU tar would take a backslash in the operand for an escape.
    files: ["--no-unquote"],
    volume: [
      ...gnuAttributes,
      ...["--format=pax", "--pax-option=delete=atime,delete=ctime", "--sparse", "--blocking-factor=256"],
      "--warning=no-file-ignored",
    ],
  },
  extract: {
    files: [],
    volume: [
      ...gnuAttributes,
      "--preserve-permissions",
      "--delay-directory-restore",
      "--warning=no-timestamp",
    ],
  },
};

/**
 * On macOS, bsdtar by default packs a file's metadata as a second file `._NAME`, and takes any such file in an archive
 * for metadata (`mac-ext`). Without `hdrcharset`, bsdtar converts names between UTF-8 and the locale.
 */
const bsdExtract = ["--no-mac-metadata", "--options=tar:!mac-ext"];
const bsdFlags: Flags = {
  create: {
    files: ["--no-mac-metadata", "--format=gnutar"],
    volume: ["--no-mac-metadata", "--format=pax", "--options=hdrcharset=BINARY", "--xattrs"],
  },
  extract: { files: bsdExtract, volume: [...bsdExtract, "--preserve-permissions"] },
};

/** GNU tar and bsdtar both leave sockets out, but only GNU tar can do so silently. */
const socketWarning = /cannot archive sockets$/;
/** Linux rejects other attributes, such as `com.apple.provenance`. See xattr(7). */
const linuxAttribute = /^(user|trusted|security|system)\./;

async function findTar() {
  // The locale and TAR_OPTIONS would change how tar treats names and files.
  const env = { PATH: process.env["PATH"] ?? "", LC_ALL: "C" };
  const path = Bun.which("tar", env);
  if (path === null)
    throw new CommandFailure({ code: "unsupported", message: "tar is not in the PATH", next: "install tar" });
  const isBsd = (await runProgram([path, "--version"], { env })).stdout.startsWith("bsdtar");
  const command = (verb: keyof Flags, content: Content): string[] => [
    ...[path, `--${verb}`, "--file=-", "--numeric-owner"],
    ...(isBsd ? bsdFlags : gnuFlags)[verb][content],
  ];
  return { env, isBsd, command };
}

/** Yields an archive of the entry `name` of `directory`. Throws TarFailure if the archive lacks anything. */
export async function* packWithTar(
  directory: string,
  name: string,
  content: Content,
): AsyncGenerator<Uint8Array> {
  const { env, isBsd, command } = await findTar();
  // Even after `--`, bsdtar takes `@NAME` for an archive to read, and `-CNAME` for a directory.
  const operand = /^[-@]/.test(name) ? `./${name}` : name;
  const child = Bun.spawn([...command("create", content), `--directory=${directory}`, operand], {
    env,
    stdio: ["ignore", "pipe", "pipe"],
  });
  const errors = child.stderr.text();
  async function* output(): AsyncGenerator<Uint8Array> {
    yield* child.stdout;
    const reason = firstReason(await errors);
    // bsdtar only warns about a file that changes while it is read.
    if ((await child.exited) !== 0 || (isBsd && reason !== ""))
      throw new TarFailure(reason || "tar was killed");
  }
  try {
    yield* isBsd && content === "volume" ? rewritten(output(), withLinuxAttributes) : output();
  } finally {
    child.kill("SIGKILL");
  }
}

/**
 * Unpacks a checked archive into the empty `directory`. Throws TarFailure if tar fails, or if the file system cannot
 * tell two names of the archive apart.
 */
export async function unpackWithTar(
  archive: AsyncIterable<Uint8Array>,
  directory: string,
  content: Content,
): Promise<void> {
  const { env, isBsd, command } = await findTar();
  const fold = foldingIn(directory);
  const names = fold === undefined ? undefined : new EntryNames(fold);
  let topTime: Date | undefined;
  const check = (entry: TarEntry): TarHeader => {
    names?.add(entry.path);
    // On Linux, bsdtar would drop these attributes silently.
    const hasAcl = entry.attributes.keys().some((name) => name.startsWith("system.posix_acl_"));
    if (isBsd && hasAcl && process.platform === "linux")
      throw new ArchiveError(entry.path, "an ACL needs GNU tar");
    if (entry.path === "./") topTime = new Date(Number(entry.mtimeNs / 1_000_000n));
    return { ...entry, isForBsdtar: isBsd };
  };
  const child = Bun.spawn(command("extract", content), {
    cwd: directory,
    env,
    stdio: ["pipe", "ignore", "pipe"],
  });
  const errors = child.stderr.text();
  const isWritten = (chunk: Uint8Array): Promise<boolean> =>
    Promise.try(() => child.stdin.write(chunk))
      .then(() => child.stdin.flush())
      .then(
        () => true,
        () => false,
      );
  try {
    // A failed write means that tar has exited, and its output gives the reason.
    for await (const chunk of isBsd || names !== undefined ? rewritten(archive, check) : archive)
      if (!(await isWritten(chunk))) break;
    await Promise.try(() => child.stdin.end()).catch(() => {});
    const reason = firstReason(await errors);
    // tar only warns about an attribute that it cannot set.
    if ((await child.exited) !== 0 || (content === "volume" && reason !== ""))
      throw new TarFailure(reason || "tar was killed");
    // bsdtar sets the time of an existing directory before it fills the directory.
    if (isBsd && topTime !== undefined) utimesSync(directory, topTime, topTime);
  } finally {
    child.kill("SIGKILL");
    await child.exited;
  }
}

function firstReason(errors: string): string {
  return errors.split("\n").find((line) => line !== "" && !socketWarning.test(line)) ?? "";
}

function withLinuxAttributes(entry: TarEntry): TarHeader {
  return {
    ...entry,
    attributes: new Map([...entry.attributes].filter(([name]) => linuxAttribute.test(name))),
  };
}

/** Yields the archive with the headers that `change` returns. */
async function* rewritten(
  archive: AsyncIterable<Uint8Array>,
  change: (entry: TarEntry) => TarHeader,
): AsyncGenerator<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let sizeBytes = 0;
  const reader = new TarReader(
    {
      entry(entry) {
        ({ sizeBytes } = entry);
        chunks.push(tarHeader(change(entry)));
      },
      data: (chunk) => chunks.push(chunk),
      entryEnd: () => chunks.push(tarPadding(sizeBytes)),
    },
    { isVolume: true },
  );
  try {
    for await (const chunk of archive) {
      reader.push(chunk);
      yield Buffer.concat(chunks.splice(0));
    }
    reader.end();
  } catch (error) {
    throw error instanceof ArchiveError ? new TarFailure(formatArchiveError(error)) : error;
  }
  yield tarEnd;
}

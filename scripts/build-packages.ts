/**
 * Builds the installable packages in dist/ from the binaries there: `muster_VERSION_ARCH.deb` for Debian and its
 * derivatives, and `muster-VERSION.tgz` for npm. Debian's tools build the .deb from packaging/debian; this
 * file supplies the binary, the systemd unit, the shell completions, the man pages and the manual. The
 * packages are reproducible from a commit, and `SHA256SUMS` lists their checksums and the native binary's.
 */
import { cp, mkdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { version } from "../package.json";
import { dockerDropIn, systemdUnit } from "../src/cli/machine/systemd/service-unit.ts";
import { commands } from "../src/cli/program.ts";
import { binaryName } from "./binary-name.ts";
import { copyManual } from "./manual-files.ts";

/** The working directory and environment of a command. `env` defaults to this process's environment. */
interface RunOptions {
  readonly cwd: string;
  readonly env?: Record<string, string | undefined>;
}

const root = join(import.meta.dir, "..");
const dist = join(root, "dist");
/** A release must sort after its candidates, so npm's 1.0-rc.1 becomes 1.0~rc.1 in Debian. */
const debianVersion = version.replace("-", "~");
/** The oldest glibc with all functions that the agent loads through FFI, which the binary's headers do not list. */
export const ffiGlibcVersion = "2.28";
const glibcLibrary = /^(libc|libdl|libm|libpthread|librt|ld-linux[\w-]*)\.so\.\d$/;

/** Exits if a packaging tool is missing. */
export function requirePackagingTools(): void {
  const tools = { "dpkg-buildpackage": "dpkg-dev", dh: "debhelper", help2man: "help2man", npm: "npm" };
  const missing = Object.entries(tools).flatMap(([program, name]) =>
    Bun.which(program) === null ? [name] : [],
  );
  if (missing.length === 0) return;
  console.error(`packaging needs these Debian packages: ${missing.join(" ")}\nnext: sudo ./check.sh package`);
  process.exit(1);
}

/** Builds a Debian package for each target of build.ts, and the npm package. Returns their file names. */
export async function buildPackages(targets: readonly string[]): Promise<readonly string[]> {
  const tempDirectory = join(dist, `.package-${process.pid}`);
  try {
    const names = [...(await buildDebian(targets, tempDirectory)), await buildNpm(tempDirectory)];
    for (const name of names) {
      const target = join(dist, name);
      await rename(join(tempDirectory, name), target);
      console.log(`${target}: ${(Bun.file(target).size / 2 ** 20).toFixed(1)} MiB`);
    }
    await writeChecksums(dist, ["muster", ...names]);
    return names;
  } finally {
    await rm(tempDirectory, { recursive: true, force: true });
  }
}

export async function writeChecksums(directory: string, names: readonly string[]): Promise<void> {
  await Bun.write(join(directory, "SHA256SUMS"), await run(["sha256sum", ...names], { cwd: directory }));
}

async function buildDebian(targets: readonly string[], directory: string): Promise<readonly string[]> {
  // A fixed environment keeps the builder's variables out of the help text from which the man pages are
  // generated.
  const env = {
    PATH: process.env["PATH"],
    HOME: directory,
    LC_ALL: "C.UTF-8",
    DEB_COMPRESSION: process.env["DEB_COMPRESSION"],
    SOURCE_DATE_EPOCH: await lastCommit("%ct"),
  };
  const common = join(directory, "common");
  await writeCommonFiles({ cwd: common, env });
  const names: string[] = [];
  for (const target of targets) {
    // Debian's tools write their results to the parent of their working directory.
    const tree = join(directory, target);
    const binary = join(dist, binaryName(target));
    await cp(common, tree, { recursive: true });
    await cp(binary, join(tree, "muster"));
    const architecture = target === "x64" ? "amd64" : target;
    // Nothing is compiled here, so the built-in dependency on build-essential does not apply.
    const flags = ["--build=binary", "--no-sign", "--no-pre-clean", "--ignore-builtin-builddeps"];
    await run(["dpkg-buildpackage", `--host-arch=${architecture}`, ...flags], {
      cwd: tree,
      env: { ...env, GLIBC_VERSION: await neededGlibc(binary, { cwd: tree, env }) },
    });
    names.push(`muster_${debianVersion}_${architecture}.deb`);
  }
  return names;
}

/** Writes the files that are the same for all architectures. The native binary generates some of them. */
async function writeCommonFiles(inTree: RunOptions): Promise<void> {
  const tree = inTree.cwd;
  const program = join(tree, "muster");
  await cp(join(root, "packaging", "debian"), join(tree, "debian"), { recursive: true });
  await cp(join(dist, "muster"), program);
  await Bun.write(join(tree, "debian", "changelog"), await changelog());
  await Bun.write(
    join(tree, "debian", "muster.service"),
    systemdUnit({ command: ["/usr/bin/muster"], dataDirectory: "/var/lib/muster", flags: [] }),
  );
  await Bun.write(join(tree, "muster.service.conf"), dockerDropIn("muster.service", ["/usr/bin/muster"]));
  for (const [shell, name] of Object.entries({ bash: "muster", zsh: "_muster", fish: "muster.fish" }))
    await Bun.write(
      join(tree, "completions", shell, name),
      await run([program, "completion", shell], inTree),
    );
  await copyManual(join(tree, "doc"));
  await writeManPages(join(tree, "manual"), inTree);
  await rm(program);
}

/** Returns the oldest version of glibc with which a binary runs. Throws if it needs any other library. */
async function neededGlibc(binary: string, options: RunOptions): Promise<string> {
  const text = await run(["readelf", "--dynamic", "--version-info", binary], options);
  const other = text.match(/(?<=Shared library: \[)[^\]]+/g)?.find((name) => !glibcLibrary.test(name));
  if (other !== undefined) throw new Error(`${binary} needs ${other}; add its package to debian/control`);
  const versions = text.match(/(?<=Name: GLIBC_)[\d.]+/g) ?? [];
  if (versions.length === 0) throw new Error(`${binary} names no version of glibc`);
  const { compare } = new Intl.Collator("en", { numeric: true });
  return [ffiGlibcVersion, ...versions].reduce((one, other) => (compare(one, other) < 0 ? other : one));
}

async function buildNpm(directory: string): Promise<string> {
  // In the clone, npm would also pack the passwords and backups that a user has left beside an example.
  const tree = join(directory, "npm");
  await copyManual(tree);
  for (const path of ["package.json", "LICENSE", "packaging/npm", "src"])
    await cp(join(root, path), join(tree, path), { recursive: true });
  await run(["npm", "pack", "--pack-destination", directory], { cwd: tree });
  return `muster-${version}.tgz`;
}

/** Returns debian/changelog, from which Debian's tools read the version and date. */
async function changelog(): Promise<string> {
  return [
    `muster (${debianVersion}) unstable; urgency=medium`,
    "",
    "  * See /usr/share/doc/muster/CHANGELOG.md.",
    "",
    ` -- Muster maintainers <maintainers@muster.invalid>  ${await lastCommit("%cD")}`,
    "",
  ].join("\n");
}

/** Writes a man page for `muster` and one for each command, so that `man muster run` works. */
async function writeManPages(directory: string, inTree: RunOptions): Promise<void> {
  await mkdir(directory, { recursive: true });
  const pages = [{ name: "", description: "container orchestrator without a control plane" }, ...commands];
  for (const { name, description } of pages) {
    const page = name === "" ? "muster" : `muster-${name}`;
    const text = await run(
      [
        "help2man",
        "--no-info",
        "--section=1",
        `--name=${description}`,
        `--version-string=${page} ${version}`,
        // help2man runs this through a shell, and appends --help.
        `debian/help-for-manual ./muster ${name}`,
      ],
      inTree,
    );
    // Turn off justification, so that examples can be copied without extra spaces.
    await Bun.write(join(directory, `${page}.1`), text.replace(/^(?=\.SH EXAMPLES$)/m, ".ad l\n"));
  }
}

/** Formats the last commit. `format` is a format string of git-log(1). */
async function lastCommit(format: string): Promise<string> {
  return (await run(["git", "log", "-1", `--format=${format}`])).trim();
}

/** Runs a command and returns its stdout. If it fails, throws an error with all of its output. */
async function run(command: readonly string[], options: RunOptions = { cwd: root }): Promise<string> {
  const child = Bun.spawn([...command], { ...options, stdin: "ignore", stdout: "pipe", stderr: "pipe" });
  const [out, errors, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  if (code !== 0) throw new Error(`${command.join(" ")} exited with ${code}:\n${out}${errors}`);
  return out;
}

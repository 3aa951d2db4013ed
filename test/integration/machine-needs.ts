/**
 * Prerequisites of tests on the real machine. If `CI` is set, a missing prerequisite fails the test instead
 * of skipping it.
 */
import { copyFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { hasKernelWireguard } from "../../src/adapters/fabrics/host/wireguard/preflight.ts";
import { isLong } from "../rounds.ts";

export const containerPrograms = ["runc", "conmon", "busybox"];
/** The OCI runtimes that are tested. gVisor is not packaged everywhere, so it may be missing, even where CI is set. */
export function ociPrograms(): readonly string[] {
  const always = ["runc", "crun"];
  if (Bun.which("runsc") !== null) return [...always, "runsc"];
  console.warn("skipped runsc (gVisor): it is not installed");
  return always;
}

/** Returns the OCI runtimes for slow suites, which the normal run tests only with the default runtime. */
export function ociProgramsOfRun(): readonly string[] {
  return isLong ? ociPrograms() : ["runc"];
}

export const networkPrograms = ["ip", "nft", "nsenter", "busybox"];

/** Returns the programs that encryption needs on this kernel. */
export function wireguardPrograms(): readonly string[] {
  return process.getuid?.() === 0 && hasKernelWireguard() ? ["wg"] : ["wg", "wireguard-go"];
}

/** Returns true for root if all programs are installed. Otherwise acts as `hasPrograms` does. */
export function canRun(what: string, programs: readonly string[]): boolean {
  return checkPrerequisites(what, programs, process.getuid?.() === 0 ? [] : ["they need root"]);
}

/**
 * Returns true if all programs are installed. Otherwise prints why the tests of `what` are skipped, or throws
 * if `CI` is set.
 */
export function hasPrograms(what: string, programs: readonly string[]): boolean {
  return checkPrerequisites(what, programs, []);
}

function checkPrerequisites(what: string, programs: readonly string[], unmet: readonly string[]): boolean {
  const missing = programs.filter((program) => Bun.which(program) === null);
  const reasons = [...unmet, ...(missing.length === 0 ? [] : [`not installed: ${missing.join(", ")}`])];
  if (reasons.length === 0) return true;
  if (process.env["CI"] === "true") throw new Error(`${what}: ${reasons.join("; ")}`);
  console.warn(`skipped ${what}: ${reasons.join("; ")}`);
  return false;
}

const applets = [
  "awk",
  "cat",
  "dd",
  "echo",
  "env",
  "head",
  "hostname",
  "httpd",
  "id",
  "ip",
  "ls",
  "mount",
  "nc",
];
const moreApplets = [
  "ping",
  "pwd",
  "seq",
  "sh",
  "sleep",
  "stty",
  "tail",
  "true",
  "tty",
  "ulimit",
  "wget",
  "yes",
];

/**
 * Creates a layer directory with a static busybox and two users, which is enough of an image for every test.
 */
export function makeBusyboxLayer(directory: string): string {
  const source = Bun.which("busybox");
  if (source === null) throw new Error("busybox is not installed");
  if (!isStatic(source)) throw new Error(`${source} is not static; install busybox-static`);
  for (const name of ["bin", "etc", "proc", "sys", "dev", "tmp", "root"])
    mkdirSync(join(directory, name), { recursive: true });
  copyFileSync(source, join(directory, "bin/busybox"));
  for (const name of [...applets, ...moreApplets]) symlinkSync("busybox", join(directory, "bin", name));
  writeFileSync(
    join(directory, "etc/passwd"),
    "root:x:0:0:root:/root:/bin/sh\nalice:x:1000:1001:Alice:/home/alice:/bin/sh\n",
  );
  writeFileSync(join(directory, "etc/group"), "root:x:0:\nalice:x:1001:\naudio:x:29:bob,alice\n");
  return directory;
}

/** A dynamic program names its interpreter near the start of the file. */
function isStatic(path: string): boolean {
  return !readFileSync(path).subarray(0, 4096).includes("ld-linux");
}

/** The compiled binary as users run it, rebuilt if it is older than its sources. */
import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { testRelease } from "../../scripts/release-address.ts";

const root = join(import.meta.dir, "../..");
export const binaryPath = join(root, "dist/muster");
const packagedSources = ["packaging", "docs", "examples"];

/**
 * Returns a lab name of at most eight characters. A new lab first removes any lab of its name, so the name stays the same
 * between runs, and differs for each test file and clone. Under the test runner, `Bun.main` is the current test file.
 */
export function labName(subject: string, file = Bun.main): string {
  return subject.slice(0, 4) + Bun.hash(`${file} ${subject}`).toString(36).slice(-4);
}

export interface Ran {
  readonly code: number;
  readonly out: string;
  readonly errors: string;
}

/** Returns the missing prerequisites of these tests. */
export function missingTools(): readonly string[] {
  const tools = ["runc", "conmon", "nft", "ip", "nsenter", "unshare", "docker-registry", "umoci", "skopeo"];
  const missing = tools.filter((tool) => Bun.which(tool) === null);
  if (!existsSync("/bin/busybox")) missing.push("/bin/busybox");
  if (process.getuid?.() !== 0) missing.push("root");
  return missing;
}

export async function buildIfOld(): Promise<void> {
  await makeIfOld(binaryPath, "build.ts", []);
}

/** Builds all packages if the package at `path` is older than its sources. */
export async function packIfOld(path: string): Promise<void> {
  await makeIfOld(path, "package.ts", packagedSources);
}

/** Builds the binaries, the packages and `testRelease`, if that folder is older than its sources. */
export async function releaseIfOld(): Promise<void> {
  await makeIfOld(join(testRelease.directory, "SHA256SUMS"), "release.ts", packagedSources, "--for-tests");
}

async function makeIfOld(
  path: string,
  script: string,
  further: readonly string[],
  ...args: readonly string[]
): Promise<void> {
  const sources = ["src", "scripts", "package.json", ...further].map((name) => newest(join(root, name)));
  if (existsSync(path) && statSync(path).mtimeMs > Math.max(...sources)) return;
  const made = await run([process.execPath, "run", join(root, "scripts", script), ...args]);
  if (made.code !== 0) throw new Error(`${script}: ${made.out}${made.errors}`);
}

function newest(path: string): number {
  const stat = statSync(path);
  if (!stat.isDirectory()) return /\.test\.ts$/.test(path) ? 0 : stat.mtimeMs;
  return Math.max(0, ...readdirSync(path).map((name) => newest(join(path, name))));
}

export async function run(
  words: readonly string[],
  env: Readonly<Record<string, string>> = {},
  input?: string,
): Promise<Ran> {
  const child = Bun.spawn([...words], {
    // Other tests saturate the machine, so agents would warn of its load at random.
    env: { ...process.env, TEST_MUSTER_IGNORE_LOAD: "1", ...env },
    stdin: input === undefined ? "ignore" : new Blob([input]),
    stdout: "pipe",
    stderr: "pipe",
  });
  const [out, errors, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { code, out, errors };
}

/** Runs a command and returns its stdout. Rejects on a non-zero exit code. */
export async function mustRun(
  words: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<string> {
  const { code, out, errors } = await run(words, env);
  if (code !== 0) throw new Error(`${words.join(" ")}: exit code ${code}\n${out}${errors}`);
  return out;
}

/**
 * Measures how many third-party Compose files apply unchanged and keep their meaning. Each file is read on
 * its own, without the shell's variables, and passes if it converts to deployments without an error. Prints a
 * line for each group, and for each folder directly below FOLDER. With --reasons it also prints why the other
 * files fail, most frequent reason first.
 *
 * Each file is read twice, for an empty fleet: as on a node, and as on a laptop. A file that can be applied only after
 * `muster volume import` does not count as accepted, and is listed separately.
 *
 * Usage: `bun bench/compose.ts [--reasons] FOLDER`
 *
 * The percentage counts only self-contained files: every service names an image and depends only on services
 * in the file. A file that builds a service, or that only overrides another file, is counted separately.
 *
 * The script supplies the inputs that a file's user would provide. A required variable gets a unique number,
 * which is valid as a port, tag, amount or name; in `volumes` it gets a path. Env files and secret files
 * exist and are empty. The Docker socket exists too, as on a machine that runs Docker. The script supplies no
 * mounted file or folder, so a collection without the projects' folders shows each of them as missing.
 */
import { readFileSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { parseArgs } from "node:util";
import { Glob } from "bun";
import { parseAllDocuments } from "yaml";
import { readCompose, type Composed } from "../src/manifest/compose/compose.ts";
import { isComposeText } from "../src/manifest/compose/files/detect.ts";
import { diskHost } from "../src/manifest/compose/files/disk.ts";
import type { ComposeHost } from "../src/manifest/compose/files/compose-host.ts";
import type { Fault } from "../src/manifest/yaml/source.ts";
import { ok, type Outcome } from "../src/model/outcome.ts";

type Reading = Outcome<Composed, readonly Fault[]>;

const { values, positionals } = parseArgs({
  options: { reasons: { type: "boolean", default: false } },
  allowPositionals: true,
});
const [folder] = positionals;
if (folder === undefined) throw new Error("name a folder: bun bench/compose.ts FOLDER");

/**
 * Folder names by group. Every other folder is in the group `own`: files that projects ship for their users.
 */
const groupsByFolder: Readonly<Record<string, readonly string[]>> = {
  /** Collections for home servers. */
  home: ["compose-examples"],
  /** Templates of app stores, which add their own ports, names and proxy. */
  store: ["casaos-appstore", "coolify-templates", "dokploy-templates"],
  /** Test data of programs that read Compose files. */
  tests: ["compose-go", "docker-compose-e2e", "kompose", "podman", "uncloud"],
};

class Tally {
  files = 0;
  whole = 0;
  applied = 0;
  /** Files that applied only after the script supplied their required inputs. */
  demanding = 0;
  /** Files that both a node and a laptop accept, at once or after an import. */
  fromLaptop = 0;
  afterImport = 0;

  line(name: string): string {
    const laptop = `laptop ${percent(this.fromLaptop, this.applied)} of those, ${this.fromLaptop} + ${this.afterImport} after an import`;
    const neededInputs = this.demanding === 0 ? "" : `, ${this.demanding} with inputs supplied`;
    const apart = this.files === this.whole ? "" : `; ${this.files - this.whole} are not self-contained`;
    return `${name.padEnd(23)} node ${percent(this.applied, this.whole)}, ${this.applied} of ${this.whole}${neededInputs}; ${laptop}${apart}`;
  }
}

function percent(part: number, whole: number): string {
  return whole === 0 ? "-" : `${Math.round((100 * part) / whole)} %`;
}

const groups = new Map(["all", "own", "home", "store", "tests"].map((name) => [name, new Tally()]));
const folders = new Map<string, Tally>();
/** Failures, keyed by the rejected field. */
const reasons = new Map<string, { readonly files: Set<string>; readonly example: string }>();
for (const path of [...new Glob("**/*.{yaml,yml,json}").scanSync({ cwd: folder, dot: true })].toSorted()) {
  const name = join(folder, path);
  const text = readFileSync(name);
  if (!isComposeText(text)) continue;
  const [top = ""] = path.includes("/") ? path.split("/") : [basename(folder)];
  const tally = folders.get(top) ?? new Tally();
  folders.set(top, tally);
  const group = Object.entries(groupsByFolder).find(([, names]) => names.includes(top))?.[0] ?? "own";
  const tallies = [tally, ...[group, "all"].flatMap((one) => groups.get(one) ?? [])];
  for (const one of tallies) one.files += 1;
  if (!isSelfContained(text.toString())) continue;
  const { read, isDemanding: needsInputs } = readWithRequiredInputs(name, text, false);
  const remote = readWithRequiredInputs(name, text, true).read;
  const isAccepted = read.ok && read.value.blocked.size === 0;
  for (const one of tallies) {
    one.whole += 1;
    if (!isAccepted) continue;
    one.applied += 1;
    if (needsInputs) one.demanding += 1;
    if (remote.ok) one[remote.value.blocked.size === 0 ? "fromLaptop" : "afterImport"] += 1;
  }
  recordFailures(relative(folder, name), isAccepted ? "laptop" : "node", isAccepted ? remote : read);
}
for (const tallies of [groups, folders]) {
  for (const [name, tally] of tallies) if (tally.files > 0) console.log(tally.line(name));
  console.log();
}
if (values.reasons)
  for (const [key, { files, example }] of [...reasons].toSorted(
    ([, a], [, b]) => b.files.size - a.files.size,
  ))
    console.log(`${files.size} ${key}, such as ${example}`);

function recordFailures(path: string, where: "node" | "laptop", read: Reading): void {
  const faults = read.ok ? [...read.value.blocked.values()].flat() : read.error;
  for (const { message, path: field = "", line } of faults) {
    const place = field.replace(/^services\.([^.[]+|\["[^\]]*\])/, "SERVICE").replace(/^(\w+\.\w+).*/, "$1");
    // All differences on a laptop are in `volumes`, so the first words of the message group them.
    const words = message.replaceAll(/"[^"]*"/g, "PATH").split(/[:,]/)[0];
    const key =
      where === "node" ? `on a node with ${place || "the file itself"}` : `on a laptop because ${words}`;
    const found = reasons.get(key) ?? {
      files: new Set<string>(),
      example: `${path}:${line ?? 1}: ${message}`,
    };
    reasons.set(key, found);
    found.files.add(path);
  }
}

/** Returns whether the file is self-contained. A service with `extends` inherits its image. */
function isSelfContained(text: string): boolean {
  return parseAllDocuments(text, { merge: true, logLevel: "silent", uniqueKeys: false }).every((document) => {
    if (document.errors.length > 0) return true;
    const file = membersOf(document.toJS());
    const services = membersOf(file["services"]);
    return Object.values(services).every((service) => {
      const keys = membersOf(service);
      const needs = Array.isArray(keys["depends_on"])
        ? keys["depends_on"]
        : Object.keys(membersOf(keys["depends_on"]));
      const isAlone = "include" in file || needs.every((name) => String(name) in services);
      return isAlone && ("image" in keys || "extends" in keys);
    });
  });
}

function membersOf(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null ? { ...value } : {};
}

function readWithRequiredInputs(
  name: string,
  text: Uint8Array,
  isOutside: boolean,
): { readonly read: Reading; readonly isDemanding: boolean } {
  const variables: Record<string, string> = {};
  const files = new Set<string>();
  let usesDockerSocket = false;
  for (;;) {
    const disk = diskHost(variables);
    const missing = new Set<string>();
    const composeHost: ComposeHost = {
      ...disk,
      folder: dirname(name),
      isOutside,
      read(path) {
        if (files.has(path)) return ok(new Uint8Array());
        const read = disk.read(path);
        if (!read.ok && read.error.isMissing) missing.add(path);
        return read;
      },
      stat(path) {
        if (!path.endsWith("/docker.sock")) return disk.stat(path);
        usesDockerSocket = true;
        return { isFile: false, mode: 0o660 };
      },
    };
    const read = readCompose([{ name: basename(name), text }], {}, composeHost);
    const given = Object.keys(variables).length + files.size;
    if (read.ok) return { read, isDemanding: given > 0 || usesDockerSocket };
    for (const { message, path = "" } of read.error) {
      const [, variable] = /the variable (\w+) is (?:not set|empty)/.exec(message) ?? [];
      if (variable !== undefined)
        variables[variable] ??= /\bvolumes\b/.test(path)
          ? `/srv/${variable}`
          : `${20_001 + Object.keys(variables).length}`;
      if (message.includes("does not exist")) for (const file of missing) files.add(file);
    }
    if (Object.keys(variables).length + files.size === given)
      return { read, isDemanding: given > 0 || usesDockerSocket };
  }
}

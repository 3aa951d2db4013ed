/** A lab's state on disk: one file written by `up`, and a pid file for each powered machine. */
import {
  accessSync,
  chmodSync,
  constants,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { LabError } from "./errors.ts";

export interface LabLocation {
  /** The directory of the lab's file, disks, sockets and logs. */
  readonly directory: string;
  /** The lab's name, used in the names of network namespaces and cgroups. Matches `[a-z0-9]{1,8}`. */
  readonly name: string;
}

const labSchema = v.object({
  name: v.string(),
  machines: v.number(),
  /** The command that runs the agent: the binary, or the runtime and its entry file. */
  binary: v.array(v.string()),
  plainHttpRegistries: v.array(v.string()),
  hasLossyDisks: v.exactOptional(v.boolean()),
  behindNat: v.exactOptional(v.array(v.string())),
  hasRandomPorts: v.exactOptional(v.boolean()),
  empty: v.exactOptional(v.array(v.string())),
  vmDir: v.exactOptional(v.string()),
  metricsListen: v.exactOptional(v.string()),
  failureTimeoutFactor: v.optional(v.number()),
  viewSize: v.optional(v.number()),
  transport: v.optional(v.array(v.string())),
  registryMirrors: v.exactOptional(v.array(v.string())),
});

export type LabFile = Readonly<v.InferOutput<typeof labSchema>>;

function labFilePath(directory: string): string {
  return join(directory, "lab.json");
}

export function writeLabFile(directory: string, lab: LabFile): void {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  chmodSync(directory, 0o700);
  replaceFile(labFilePath(directory), JSON.stringify(lab, undefined, 2));
}

/**
 * Removes the directory that an interrupted `writeLabFile` leaves: an empty one, or one with only the
 * temporary file. Returns whether the directory was removed.
 */
export function removeUnfinishedDirectory(directory: string): boolean {
  const temporary = temporaryPath(labFilePath(directory));
  try {
    if (readdirSync(directory).some((name) => join(directory, name) !== temporary)) return false;
    rmSync(temporary, { force: true });
    rmdirSync(directory);
    return true;
  } catch {
    // The path is missing, or is not a directory that `up` created, such as a mount point or a symbolic link.
    return false;
  }
}

/** Returns undefined if the file does not exist. */
export function readLabFile(directory: string): LabFile | undefined {
  const path = labFilePath(directory);
  if (!existsSync(path)) return undefined;
  const text = readFileSync(path, "utf8");
  try {
    return v.parse(labSchema, JSON.parse(text));
  } catch (cause) {
    throw new LabError(
      `${path} is not a valid lab file`,
      { code: "unsuitable", what: path },
      { cause, next: `remove ${path} unless another program uses the file, then run: muster lab down` },
    );
  }
}

export function writePid(directory: string, machine: string, pid: number): void {
  replaceFile(join(directory, `${machine}.pid`), `${pid}\n`);
}

export function readPid(directory: string, machine: string): number | undefined {
  const path = join(directory, `${machine}.pid`);
  if (!existsSync(path)) return undefined;
  const pid = Number(readFileSync(path, "utf8"));
  return Number.isSafeInteger(pid) && pid > 0 ? pid : undefined;
}

export function removePid(directory: string, machine: string): void {
  rmSync(join(directory, `${machine}.pid`), { force: true });
}

/**
 * Returns the absolute path of a machine's Muster binary, or undefined if the machine runs the lab's default
 * binary.
 */
export function readProgram(directory: string, machine: string): string | undefined {
  const path = programPath(directory, machine);
  return existsSync(path) ? readFileSync(path, "utf8").trimEnd() : undefined;
}

export function writeProgram(directory: string, machine: string, program: string): void {
  if (!isProgram(program))
    throw new LabError(
      `${program} is not an executable file`,
      { code: "unsuitable", what: program },
      { next: "specify a muster binary, such as dist/muster" },
    );
  replaceFile(programPath(directory, machine), `${program}\n`);
}

function isProgram(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}

function programPath(directory: string, machine: string): string {
  return join(directory, `${machine}.program`);
}

function temporaryPath(path: string): string {
  return `${path}.new`;
}

function replaceFile(path: string, text: string): void {
  writeFileSync(temporaryPath(path), text, { mode: 0o600 });
  renameSync(temporaryPath(path), path);
}

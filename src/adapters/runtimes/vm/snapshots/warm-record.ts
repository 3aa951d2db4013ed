/** The stored state of one warm container, and the key that decides whether a snapshot fits the container. */
import { createHash } from "node:crypto";
import { existsSync, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { readIfExists } from "../../../../linux/files.ts";
import type { BundlePaths } from "../../monitored/bundle/layout.ts";
import type { NewContainer } from "../../monitored/container-kind.ts";
import type { BootPlan } from "../guest/boot-plan.ts";
import { deviceArguments } from "../guest/devices.ts";
import { vmPaths } from "../host/vm-paths.ts";
import { qemuProgram } from "../host/qemu-command.ts";
import { identityFiles } from "./clone-lines.ts";

export const linksSchema = v.array(v.object({ mac: v.string(), addresses: v.array(v.string()) }));

const recordSchema = v.object({
  /** `booted` may be snapshotted, `saving` may be paused, and `serving` may have had clients. */
  stage: v.picklist(["booted", "saving", "serving", "clone"]),
  scope: v.string(),
  key: v.string(),
  /** The inputs of `key`: the digest of all that is fixed, and the paths of the files that may be rewritten. */
  fixedDigest: v.string(),
  files: v.array(v.string()),
  memoryMebibytes: v.number(),
  hostname: v.string(),
  links: linksSchema,
  /** The commands that give a clone its identity. */
  cloneLines: v.array(v.string()),
});

export type WarmRecord = v.InferOutput<typeof recordSchema>;

export function newRecord({ spec, paths }: NewContainer, plan: BootPlan): WarmRecord {
  const { id: _id, labels: _labels, addresses: _addresses, networkNamespace: _network, ...named } = spec;
  const { sandbox: _sandbox, replaces: _replaces, files: _files, hostname, env, ...settings } = named;
  const { machine, files } = plan.launch;
  const programs = Object.values(files).flatMap(({ source, isWritable }) =>
    isWritable === true ? [] : source,
  );
  const fixed = [
    Object.entries(settings).toSorted(([a], [b]) => a.localeCompare(b)),
    env.filter((line) => line !== `HOSTNAME=${hostname}`).toSorted(),
    machine,
    deviceArguments(machine, plan.devices),
    plan.links.map(({ name, mtuBytes, routes }) => [name, mtuBytes, routes.map(({ to, via }) => [to, via])]),
    [...programs, Bun.which(qemuProgram) ?? qemuProgram].map((path) => [path, statSync(path).mtimeMs]),
  ];
  const inputs = {
    fixedDigest: digest(JSON.stringify(fixed)),
    files: plan.config.files.filter((path) => !identityFiles(paths).includes(path)),
  };
  return {
    ...inputs,
    stage: "booted",
    scope: digest(spec.snapshotScope ?? "").slice(0, 32),
    key: currentKey(inputs),
    memoryMebibytes: machine.memoryMebibytes,
    hostname,
    links: v.parse(linksSchema, plan.links),
    cloneLines: [],
  };
}

export function currentKey({ fixedDigest, files }: Pick<WarmRecord, "fixedDigest" | "files">): string {
  return digest(fixedDigest + files.map((path) => digest(readFileSync(path))).join());
}

function digest(content: string | Uint8Array): string {
  return createHash("sha256").update(content).digest("hex");
}

/** The record is in a tmpfs, because its digests cover secrets. Like a snapshot, it ends with a reboot. */
function recordPath(paths: BundlePaths): string {
  return join(vmPaths(paths).run, "warm.json");
}

/** Returns undefined for a container that is not warm. */
export function readRecord(paths: BundlePaths): WarmRecord | undefined {
  const text = readIfExists(recordPath(paths));
  return text === undefined ? undefined : v.parse(recordSchema, JSON.parse(text));
}

export function writeRecord(paths: BundlePaths, record: WarmRecord): void {
  writeFileSync(`${recordPath(paths)}.new`, JSON.stringify(record), { mode: 0o600 });
  renameSync(`${recordPath(paths)}.new`, recordPath(paths));
}

/** A clone's guest does not respond before the container's start. */
export function isPausedClone(paths: BundlePaths): boolean {
  return !existsSync(paths.started) && readRecord(paths)?.stage === "clone";
}

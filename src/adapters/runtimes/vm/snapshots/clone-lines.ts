/**
 * The guest's side of a snapshot. The program is frozen in the snapshot, so it never runs in a clone before the
 * clone has its own identity.
 */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { defined } from "../../../../model/assert.ts";
import type { BundlePaths } from "../../monitored/bundle/layout.ts";
import type { BootPlan } from "../guest/boot-plan.ts";
import { guestCgroup, guestFilePath } from "../guest/guest-config.ts";
import { addressChangeLines, identityLines } from "../guest/setup-lines.ts";
import { allOf, printBytes, quote, sh } from "../guest/shell.ts";
import type { GuestLink } from "../host/tap.ts";

const freezer = `/sys/fs/cgroup${guestCgroup}/cgroup.freeze`;

/**
 * Freezes the program once it has used no CPU time for 0.1 s, or after 2 s. Every clone would repeat any
 * unfinished work, such as closing the probe's connection.
 */
export const freezeScript: string = `tries=20 before=
while read -r _ used </sys/fs/cgroup${guestCgroup}/cpu.stat && [ "$used" != "$before" ] && [ $((tries--)) -gt 0 ]; do
  before=$used; read -r -t 0.1 _ <>/run/never
done
echo 1 >${freezer}`;

/** Sets the clock, which stops while a VM is paused, and the host name. Then lets the program continue. */
export function thawScript(hostname: string, wallMs: number): string {
  return allOf([...identityLines(hostname, wallMs), `echo 0 >${freezer}`]);
}

/** Returns the host paths of the generated files that differ between replicas. */
export function identityFiles({ directory }: BundlePaths): readonly string[] {
  return ["hosts", "hostname"].map((name) => join(directory, name));
}

/** Replaces the snapshot's addresses and generated files with those of this container. */
export function cloneLines(
  paths: BundlePaths,
  { links, config }: BootPlan,
  before: readonly Pick<GuestLink, "mac" | "addresses">[],
): readonly string[] {
  return [
    ...links.flatMap((link, index) =>
      addressChangeLines(defined(before[index], "the snapshot's link"), link),
    ),
    ...identityFiles(paths)
      .filter((path) => config.files.includes(path))
      .map((path) => `${printBytes(readFileSync(path))} >${quote(guestFilePath(paths, path))}`),
  ];
}

/** Reseeds the kernel's random number generator, and runs `lines` unless an earlier call has run them. */
export function cloneScript(lines: readonly string[]): string {
  // Opening /dev/snapshot counts as a resume from hibernation, after which the kernel reseeds from its pool.
  const reseed = [sh`echo ${randomBytes(32).toString("hex")} >/dev/urandom`, "true >/dev/snapshot"];
  return allOf([...reseed, `[ "$cloned" ] || { ${allOf([...lines, "cloned=1"])}; }`]);
}

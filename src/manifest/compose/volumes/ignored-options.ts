/** Reports the options in the long form of a mount that have no effect. */
import { expectText, remarkIgnored } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { memberOf, type Tree } from "../files/tree.ts";
import { inlineKeys } from "./inline-files.ts";

export const selinuxRemark = "the files are not relabeled: Muster does not confine containers with SELinux";

/** The types of mount to which each key applies. */
const typesByKey: ReadonlyMap<string, readonly string[]> = new Map<string, readonly string[]>([
  ...["bind", "volume", "tmpfs", "image"].map((type) => [type, [type]] as const),
  ...inlineKeys.map((key) => [key, ["bind"]] as const),
  ["source", ["bind", "volume"]],
]);

export function noteIgnoredOptions(mount: Tree, type: string, report: Report): void {
  for (const [name, { key, value }] of mount.kind === "map" ? mount.entries : [])
    if (value.kind !== "nothing" && typesByKey.get(name)?.includes(type) === false)
      report.note(key, `${name} is ignored in a mount of the type ${type}`);
  remarkIgnored(mount, ["consistency"], "it applies only to Docker Desktop", report);
  const bind = memberOf(mount, "bind");
  const selinux = memberOf(bind, "selinux");
  if (selinux !== undefined) report.remark(selinux.at, selinuxRemark);
  const recursive = expectText(memberOf(bind, "recursive"), "a string", report);
  if (recursive !== undefined && !/^(|enabled|readonly)$/.test(recursive.value))
    report.note(
      recursive.at,
      "recursive is ignored: submounts are always included, and are read-only if the mount is",
    );
}

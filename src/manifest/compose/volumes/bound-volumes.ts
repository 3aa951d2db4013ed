/**
 * Detects a Compose volume that is really a bind mount: `driver_opts` with `type: none`, `o: bind` and a
 * `device`.
 */
import { memberOf, textOf, type TextTree, type Tree } from "../files/tree.ts";

/** Returns the `device` of such a volume, which may be an empty string. */
export function boundFolderOf(volume: Tree | undefined): TextTree | undefined {
  const options = memberOf(volume, "driver_opts");
  const device = memberOf(options, "device");
  const mountOptions = (textOf(memberOf(options, "o")) ?? "").split(",");
  const isBound =
    mountOptions.some((option) => /^r?bind$/.test(option)) &&
    mountOptions.every((option) => /^(r?bind|rw)$/.test(option));
  return isBound && device?.kind === "text" ? device : undefined;
}

/** Translates the `driver_opts` of a Compose volume on an NFS or SMB server. */
import { sourceProblem } from "../../schemas/remote-schema.ts";
import { expectMap, expectText } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { memberOf, textOf, type Tree } from "../files/tree.ts";
import { boundFolderOf } from "./bound-volumes.ts";
import { remoteTypes, type RemoteSource } from "../../../model/storage/sources.ts";

/** Returns the source of a network volume, which may be invalid, or undefined for another kind of volume. */
export function remoteSourceOf(volume: Tree | undefined): RemoteSource | undefined {
  const given = (key: string): string => textOf(memberOf(memberOf(volume, "driver_opts"), key)) ?? "";
  // The kernel's SMB client has both names.
  const type = given("type") === "smb3" ? "cifs" : remoteTypes.find((one) => one === given("type"));
  // With `o: bind`, the kernel ignores the type.
  if (type === undefined || boundFolderOf(volume) !== undefined) return undefined;
  return { type, device: given("device"), options: given("o").replace(/\n$/, "") };
}

export function checkRemoteSource(source: RemoteSource, options: Tree, report: Report): void {
  const map = expectMap(options, ["type", "device", "o"], report);
  expectText(memberOf(map, "o"), "mount options, separated by commas", report);
  const problem = sourceProblem(source);
  if (problem !== undefined) report.refuse(options.at, problem);
}

/** Checks a service's `platform`. Each node pulls the image for its own architecture. */
import { describe } from "../../validation/check.ts";
import { expectText } from "../files/expect.ts";
import type { ServiceContext } from "./service-context.ts";
import { writtenText, type Tree } from "../files/tree.ts";

/** Docker's aliases for architectures, including their default variants. */
const sameAs: Readonly<Record<string, string>> = {
  x86_64: "amd64",
  "x86-64": "amd64",
  aarch64: "arm64",
  "arm64/v8": "arm64",
  "aarch64/v8": "arm64",
  "amd64/v1": "amd64",
};

/** Returns the architecture of a platform, such as `arm64` for `linux/aarch64`. */
export function architectureOf(platform: string): string {
  const processor = platform.toLowerCase().replace(/^linux\//, "");
  return Object.hasOwn(sameAs, processor) ? (sameAs[processor] ?? processor) : processor;
}

export function checkPlatform(tree: Tree | undefined, { composeHost, report }: ServiceContext): void {
  const platform = expectText(tree, "a platform such as linux/amd64", report);
  if (platform === undefined || platform.value === "" || platform.value === "linux") return;
  const { architecture, isOutside } = composeHost;
  if (architecture === "" || architectureOf(platform.value) === architecture)
    report.remark(
      platform.at,
      "platform does not affect placement: each node runs the image for its own architecture",
    );
  else
    report.refuse(
      platform.at,
      `${describe(writtenText(platform))} does not match ${isOutside === true ? "the connected" : "this"} machine (linux/${architecture}), and each node runs the image for its own architecture: remove platform if the image has such a variant`,
    );
}

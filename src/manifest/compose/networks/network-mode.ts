/** Translates `network_mode` and internal networks to the `network` field. */
import type { Written } from "../../schemas/text-schemas.ts";
import type { Draft, Made } from "../services/draft.ts";
import { expectFlag, expectKeys, expectText } from "../files/expect.ts";
import { portsOf } from "./port-lists.ts";
import type { Project } from "../files/project.ts";
import type { Report } from "../files/report.ts";
import { memberOf, textOf, type MapTree, type Tree } from "../files/tree.ts";

const advice: Readonly<Record<string, string>> = {
  service: "containers that share a network stand in one deployment: write a Muster manifest with containers",
  container:
    "a container of another application shares its network with nobody: write them into one deployment",
};

export function isInMachineNetwork(service: MapTree): boolean {
  return textOf(memberOf(service, "network_mode")) === "host";
}

export function setNetwork(service: MapTree, project: Project, draft: Draft, report: Report): void {
  const mode = expectText(memberOf(service, "network_mode"), "a mode", report);
  const networks = memberOf(service, "networks");
  draft.setList("ports", portsIn(service, report));
  if (mode === undefined || /^(?:|bridge|default)$/.test(mode.value)) {
    const enclosed = enclosingNetwork(networks, memberOf(project.tree, "networks"), report);
    if (enclosed !== undefined) draft.set("network", "internal", enclosed);
    return;
  }
  if (networks !== undefined && networks.kind !== "nothing")
    report.refuse(mode.at, "stands beside networks, and only one of the two can be: leave one out");
  if (mode.value === "host" || mode.value === "none") draft.set("network", mode.value, mode);
  else
    report.refuse(
      mode.at,
      advice[mode.value.split(":")[0] ?? ""] ??
        "known are bridge, host and none: a network stands in networks",
    );
}

/**
 * Returns the `internal` flag if all of the service's networks are internal. One other network is enough for
 * outbound access.
 */
function enclosingNetwork(networks: Tree | undefined, declared: Tree | undefined, report: Report) {
  const named = [...expectKeys(networks, "networks", report).keys()];
  const flags = (named.length === 0 ? ["default"] : named).map((name) =>
    memberOf(memberOf(declared, name), "internal"),
  );
  return flags.every((flag) => expectFlag(flag, report) === true) ? flags[0] : undefined;
}

/** Returns the service's ports. With `network_mode: host`, port mappings are ignored, as in Docker. */
function portsIn(service: MapTree, report: Report): readonly Made[] {
  const ports = portsOf(memberOf(service, "ports"), report);
  if (!isInMachineNetwork(service)) return ports;
  return ports.map(({ value, from }) => {
    const word = (key: string): Written | undefined =>
      typeof value === "object" && !Array.isArray(value) ? Reflect.get(value, key) : undefined;
    const [container, published, protocol] = [word("container"), word("published"), word("protocol")];
    const isEverywhere = ["local", "address", "direct"].every((key) => word(key) === undefined);
    if (published === container && isEverywhere) return { value: { container, published, protocol }, from };
    if (published !== container && published !== "auto")
      report.note(
        from.at,
        `with network_mode: host the program has the machine's own port: it is reached at ${container}, not at ${published}`,
      );
    return { value: { container, protocol }, from };
  });
}

/** Translates `network_mode` and internal networks to the `network` field. */
import type { Written } from "../../schemas/text-schemas.ts";
import type { Draft, DraftValue } from "../services/draft.ts";
import { expectFlag, expectKeys, expectText } from "../files/expect.ts";
import { portsOf } from "./port-lists.ts";
import type { Project } from "../files/project.ts";
import type { Report } from "../files/report.ts";
import { memberOf, textOf, type MapTree, type Tree } from "../files/tree.ts";

const advice: Readonly<Record<string, string>> = {
  service:
    "containers that share a network must be in one deployment: write a Muster manifest with containers",
  container: "a container cannot join the network of another application: put both in one deployment",
};

export function isInMachineNetwork(service: MapTree): boolean {
  return textOf(memberOf(service, "network_mode")) === "host";
}

export function setNetwork(service: MapTree, project: Project, draft: Draft, report: Report): void {
  const mode = expectText(memberOf(service, "network_mode"), "a mode", report);
  const networks = memberOf(service, "networks");
  draft.setList("ports", portsIn(service, report));
  if (mode === undefined || /^(?:|bridge|default)$/.test(mode.value)) {
    const enclosed = internalFlagOf(networks, memberOf(project.tree, "networks"), report);
    if (enclosed !== undefined) draft.set("network", "internal", enclosed);
    return;
  }
  if (networks !== undefined && networks.kind !== "nothing")
    report.refuse(mode.at, "cannot be combined with networks: remove one of the two");
  if (mode.value === "host" || mode.value === "none") draft.set("network", mode.value, mode);
  else
    report.refuse(
      mode.at,
      advice[mode.value.split(":")[0] ?? ""] ??
        "expected bridge, host or none; to join a named network, use networks",
    );
}

/**
 * If all of the service's networks are `internal`, returns that flag of the first one, as the position for
 * messages. Otherwise returns undefined, because one other network gives outbound access.
 */
function internalFlagOf(networks: Tree | undefined, declared: Tree | undefined, report: Report) {
  const named = [...expectKeys(networks, "networks", report).keys()];
  const flags = (named.length === 0 ? ["default"] : named).map((name) =>
    memberOf(memberOf(declared, name), "internal"),
  );
  return flags.every((flag) => expectFlag(flag, report) === true) ? flags[0] : undefined;
}

/** Returns the service's ports. With `network_mode: host`, port mappings are ignored, as in Docker. */
function portsIn(service: MapTree, report: Report): readonly DraftValue[] {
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
        `with network_mode: host, ports are not mapped: the service is reachable at ${container}, not at ${published}`,
      );
    return { value: { container, protocol }, from };
  });
}

/** Spec fields that some storms add to their deployments, and the check of the files that follow from them. */
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import type { WriteLedger } from "../checkers/writes.ts";
import type { World } from "../world/world.ts";

/** Adds the fields. `variant` selects values that change without a new version, and that often return. */
export function withExtraFields(spec: DeploymentSpec, variant: number): DeploymentSpec {
  const port = 8_000 + (variant % 2);
  return {
    ...spec,
    ...(spec.name === "shop" &&
      spec.place?.everywhere !== true && { ordinals: "ordered", disruption: { maxUnavailable: 1 } }),
    aliasMaps: [{ name: "all", ports: [{ port: 80, target: port, protocol: "tcp" }] }],
    allowPorts: [{ from: "bank/*", ports: [{ first: port, last: port, protocol: "tcp" }] }],
    template: {
      ...spec.template,
      ...(spec.name === "shop" && { subdomain: "all" }),
      document: `${variant % 5}`,
      ownConfigs: [{ name: "conf", content: `${variant % 3}` }],
      configSets: [{ name: "set", entries: [{ name: `file${variant % 2}`, text: `${variant % 3}` }] }],
      containers: spec.template.containers.map((container) => ({
        ...container,
        expand: true,
        files: [{ path: "/conf", mode: 0o444, from: "conf", reload: "none" }],
        mounts: [
          { kind: "scratch", name: "work", target: "/work", readOnly: false },
          { kind: "configSet", name: "set", target: "/set" },
        ],
      })),
    },
  };
}

/** Describes each running container whose file differs from its deployment's own config (invariant C1). */
export function staleFiles(world: World, ledger: WriteLedger, names: readonly string[]): readonly string[] {
  const states = names.flatMap((name) => ledger.activeCohort(name) ?? []);
  return world.live
    .flatMap(({ machine, scratch }) => machine.all().map((one) => ({ ...one, scratch })))
    .flatMap(({ spec: { id, labels, files, mounts }, status, scratch }) => {
      const state = states.find(({ promises }) => promises.has(labels["muster.promise"] ?? ""));
      const mount = mounts?.find(({ target }) => target === "/set");
      const file = mount?.kind === "bind" ? scratch.published.get(mount.source)?.files[0] : undefined;
      const entry = state?.spec.template.configSets?.[0]?.entries[0];
      if (
        status.phase === "running" &&
        mount &&
        entry &&
        (file?.path !== entry.name || file.content !== entry.text)
      )
        return `C1: ${id} has an outdated config set`;
      const [wanted, found] = [state?.spec.template.ownConfigs?.[0]?.content, files?.[0]?.content];
      const isStale = status.phase === "running" && found !== undefined && found !== (wanted ?? found);
      return isStale ? `C1: ${id} has the file content ${found} instead of ${wanted}` : [];
    });
}

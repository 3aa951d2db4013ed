/** The note for a change that gives the replicas another volume or host path in place of their data. */
import type { DeploymentSpec, Mount } from "../../../model/deployment/spec.ts";
import type { Note } from "../../note.ts";

type DataMount = Extract<Mount, { kind: "volume" | "bind" }>;

export function replacedMountNotes(
  spec: DeploymentSpec,
  before: DeploymentSpec | undefined,
): readonly Note[] {
  if (before === undefined) return [];
  const [earlier, later] = [dataMountsOf(before), dataMountsOf(spec)];
  const added = missingFrom(earlier, later);
  const replaced = missingFrom(later, earlier).filter((old) => {
    const successor = later.find(({ target }) => target === old.target);
    // Host paths often hold settings or sockets, so a change from one to another gets no note.
    if (old.kind === "bind") return !old.readOnly && successor?.kind === "volume";
    // `networkVolumeNotes` reports a change between a local volume and a network volume.
    if (successor?.kind === "volume" && !successor.remote !== !old.remote) return false;
    return old.cache !== true && (successor !== undefined || added.some(({ kind }) => kind === "volume"));
  });
  const targets = new Map(replaced.map((mount) => [sourceOf(mount), mount.target]));
  return [...targets].map(([source, target]) => ({ kind: "mount-replaced", source, target }));
}

function dataMountsOf({ template }: DeploymentSpec): readonly DataMount[] {
  return [...template.initContainers, ...template.containers]
    .flatMap(({ mounts }) => mounts)
    .filter((mount) => mount.kind === "volume" || mount.kind === "bind");
}

/** Returns the `mounts` whose source none of the `others` has. */
function missingFrom(others: readonly DataMount[], mounts: readonly DataMount[]): readonly DataMount[] {
  return mounts.filter((mount) => others.every((other) => sourceOf(other) !== sourceOf(mount)));
}

function sourceOf(mount: DataMount): string {
  return mount.kind === "bind" ? mount.source : `volume ${mount.volume}`;
}

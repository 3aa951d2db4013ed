/** Builds the notes on a deployment's CSI volumes. */
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { allVolumeMountsOf, dataVolumesOf } from "../../../model/deployment/template.ts";
import { csiVolumesOf, type CsiMount } from "../../../model/storage/csi.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import type { Note } from "../../note.ts";
import type { CsiDriverSpec } from "../../../model/storage/sources.ts";

type Cause = Extract<Note, { kind: "csi" }>["cause"];

/** Returns the drivers among `specs` and among the deployments that the caller can see. */
export async function csiDriversFor(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
): Promise<readonly CsiDriverSpec[]> {
  if (specs.every(({ template }) => csiVolumesOf(template).length === 0)) return [];
  const running = (await client.deployments(undefined).catch(() => [])).flatMap((one) =>
    isKnown(one) ? one.spec : [],
  );
  return [...specs, ...running].flatMap(({ template }) => template.csi ?? []);
}

export function csiNotes(
  { template }: DeploymentSpec,
  before: DeploymentSpec | undefined,
  drivers: readonly CsiDriverSpec[],
): readonly Note[] {
  const earlier = before === undefined ? [] : csiVolumesOf(before.template);
  const noteOf = ({ volume, csi }: CsiMount, cause: Cause): Note => ({
    kind: "csi",
    volume,
    driver: csi.driver,
    cause,
  });
  const notes = earlier
    .filter(({ volume }) =>
      allVolumeMountsOf(template).some((one) => one.volume === volume && one.csi === undefined),
    )
    .map((mount) => noteOf(mount, "other-data"));
  for (const mount of csiVolumesOf(template)) {
    const { volume, csi, perReplica } = mount;
    const driver = drivers.find(({ name }) => name === csi.driver);
    const old = earlier.find((one) => one.volume === volume);
    const wasLocal = before !== undefined && dataVolumesOf(before.template).includes(volume);
    if (driver === undefined) notes.push(noteOf(mount, "no-driver"));
    else if (driver.fences !== true && csi.access !== "many") notes.push(noteOf(mount, "no-fencing"));
    if (wasLocal || (old !== undefined && (old.csi.id !== csi.id || old.perReplica !== perReplica)))
      notes.push(noteOf(mount, "other-data"));
    else if (old !== undefined && csi.id === undefined && creationOf(old) !== creationOf(mount))
      notes.push(noteOf(mount, "not-modified"));
  }
  return notes;
}

function creationOf({ csi }: CsiMount): string {
  return JSON.stringify([csi.sizeBytes, csi.parameters]);
}

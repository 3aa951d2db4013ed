/** The snapshot of the fleet that both `plan` and `apply` start from, so that they agree. */
import { deploymentName, type DeploymentSpec } from "../../model/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { Declared } from "../declared.ts";
import type { ApplyOptions } from "../kind.ts";
import type { Note } from "../note.ts";
import { surveyHosts, type HostSurvey } from "./entrance-notes.ts";
import { refuseForbidden } from "./forbidden.ts";
import { colocationNotes } from "./gathered.ts";
import { specsForFleet } from "./before-jobs.ts";
import { withImagePort } from "./image-ports.ts";
import { findOrphans } from "./left-over.ts";
import { tagsOfSpecs, type MovedTags } from "./moved-tags.ts";
import { networkFor, portNotes } from "./port-notes.ts";
import { scrapeNotes } from "./scrape-notes.ts";
import { portsFreedFirst } from "./taken-ports.ts";
import { dataFirst, readExistingSpecs, type ExistingSpecs } from "./there-already.ts";
import { withinQuota, type WithinQuota } from "./within-quota.ts";
import { sequenceOf, type Sequence } from "./sequence.ts";

export interface Survey {
  /** The specs, adapted to the current state of the fleet. */
  readonly specs: readonly DeploymentSpec[];
  readonly left: readonly DeploymentView[];
  readonly there: ExistingSpecs;
  readonly quota: WithinQuota;
  readonly sequence: Sequence;
  readonly hosts: HostSurvey;
  readonly tagsOf: (spec: DeploymentSpec) => MovedTags;
  /** Returns the notes for a spec, except those about image tags. */
  readonly notesOf: (spec: DeploymentSpec) => readonly Note[];
}

export async function survey(
  client: MusterClient,
  declared: Declared,
  options: ApplyOptions,
): Promise<Survey> {
  const routed = declared.routed ?? declared.composed?.routed ?? [];
  const given = await specsForFleet(client, declared);
  const withPorts = await Promise.all(
    given.map((spec) =>
      withImagePort(client, spec, { isFromTraefik: routed.includes(deploymentName(spec)) }),
    ),
  );
  const specs = withPorts.map(({ spec }) => spec);
  const network = await networkFor(client, specs);
  const left = await findOrphans(client, declared, options.prune === true);
  await refuseForbidden(client, [...specs, ...(options.prune === true ? left.map(({ spec }) => spec) : [])]);
  const there = await readExistingSpecs(client, specs);
  const sequence = await sequenceOf(client, specs);
  const tagsOf = await tagsOfSpecs(client, specs, options);
  const going = options.prune === true ? left : [];
  const quota = await withinQuota(client, await portsFreedFirst(client, dataFirst(specs, there)), going);
  const gathered = colocationNotes(specs, there, going);
  const hosts = await surveyHosts(client, specs, going);
  const notesOf = (spec: DeploymentSpec): readonly Note[] => [
    ...portNotes(spec, network),
    ...scrapeNotes(spec),
    ...(withPorts.find((one) => deploymentName(one.spec) === deploymentName(spec))?.notes ?? []),
    ...hosts.notesOf(spec),
    ...(gathered.get(deploymentName(spec)) ?? []),
  ];
  return { specs, left, there, quota, sequence, hosts, tagsOf, notesOf };
}

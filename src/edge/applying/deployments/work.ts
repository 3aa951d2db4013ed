/** Declaring deployments: in which order, and with what around each. */
import type { DeploymentSpec } from "../../../model/spec.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { Declared } from "../declared.ts";
import type { ApplyOptions, Work } from "../kind.ts";
import { handOver, heldUp, successorsOf } from "./handed-ports.ts";
import { withMissing } from "./make-missing.ts";
import { tagNotes } from "./moved-tags.ts";
import { survey } from "./survey.ts";
import { notMadeYet } from "./there-already.ts";
import { withoutRoom } from "./within-quota.ts";
import type { DeploymentWrite } from "./writes.ts";
import type { DeclaredOrder } from "../../../model/version-order.ts";
import { joined, writeEach, type SeveralWrites } from "../several-writes.ts";
import { OrderedWrites } from "./ordered-writes.ts";
import { asDeclared, isOtherVersion } from "./plan.ts";

export async function workOfDeployments(
  client: MusterClient,
  declared: Declared,
  options: ApplyOptions,
): Promise<Work> {
  const { specs, left, there, quota, sequence, tagsOf, notesOf } = await survey(client, declared, options);
  const declare = async (spec: DeploymentSpec, order: DeclaredOrder): Promise<DeploymentWrite> => {
    const tags = tagsOf(spec);
    const missing = notMadeYet(declared.composed?.missing ?? [], spec, there);
    const answer = await withMissing(spec, missing, () =>
      client.declare(spec, { createOnly: false, pins: tags.pins, ...order }),
    );
    return {
      kind: "deployment",
      key: spec,
      answer,
      job: spec.job,
      notes: [...notesOf(spec), ...tagNotes(tags)],
    };
  };
  const ordered = new OrderedWrites(sequence, declare, async (spec) => {
    const view = sequence.viewOf(spec);
    return (
      view === undefined ||
      sequence.runsAgain(spec) ||
      isOtherVersion(await asDeclared(client, spec), view, tagsOf(spec))
    );
  });
  const write = async (spec: DeploymentSpec): Promise<DeploymentWrite> => {
    await ordered.shareFirst(spec, specs);
    return ordered.write(spec);
  };
  const prune = async (): Promise<SeveralWrites> => {
    const done = await handOver(client, { left, successors, last }, write);
    if (done.isCutOff) return done;
    // These are told already: they only learn which versions they wait for.
    const waiting = sequence.inOrder(specs).filter((spec) => ordered.isEarly(spec));
    return joined(done, { ...(await writeEach(waiting, write)), writes: [] });
  };
  const successors = await successorsOf(client, specs, left);
  const last = quota.afterDeletions.filter((spec) => !successors.includes(spec));
  return {
    refusals: quota.refusals,
    steps: sequence
      .inOrder(quota.inOrder)
      .filter((spec) => !successors.includes(spec))
      .map((spec) => ({ namespace: spec.namespace, name: spec.name, write: () => write(spec) })),
    told: quota.inOrder,
    left,
    prune,
    heldUp: [...heldUp(successors, left, { isPruning: options.prune === true }), ...last.map(withoutRoom)],
  };
}

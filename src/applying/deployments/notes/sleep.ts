/**
 * Returns a note if a deployment may never wake. A connection to an undeclared port also wakes a replica,
 * so the spec may be correct, and only the change that adds the sleep policy gets the note.
 */
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import { hostItemsOf } from "../../../model/ingress/claims.ts";
import type { Note } from "../../note.ts";

const reason =
  "the deployment scales to zero and declares no port, but only an incoming connection wakes it: if it is a worker that polls a queue, set min to 1";

export function sleepNotes(
  spec: DeploymentSpec,
  before?: DeploymentSpec,
): readonly Extract<Note, { kind: "sleeps-without-ports" }>[] {
  if (spec.sleep === undefined || before?.sleep !== undefined) return [];
  return portsOf(spec.template).length + hostItemsOf(spec).length === 0
    ? [{ kind: "sleeps-without-ports", reason }]
    : [];
}

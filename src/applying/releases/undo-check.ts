/** Gives an undo the checks of an apply before its first write, so that a refused undo changes nothing. */
import type { MusterClient } from "../../client/muster-client.ts";
import { documentChangeProblem } from "../../model/permissions/document-changes.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { demandOf } from "../../model/quota/quota.ts";
import { refuseForbidden, throwIfDenied } from "../deployments/permission-check.ts";
import { combined } from "./stored.ts";
import type { Prepared } from "./undo-plan.ts";
import { specsAfter, type Decided } from "./undo-volumes.ts";

/** Runs requests for one deployment or object of an undo, with the permissions that its history allows. */
export type Writer = (name: string, send: (client: MusterClient) => Promise<unknown>) => Promise<void>;

/** Throws if the agent would refuse one of the steps. Returns the writer for the steps. */
export async function checkUndo(client: MusterClient, prepared: Prepared): Promise<Writer> {
  const { namespace } = prepared.plan;
  const write = await writerFor(client, prepared);
  const changed = prepared.deployments.filter(
    ({ view, decision }) => decision.text !== undefined || view?.heldUpdate !== undefined,
  );
  for (const one of changed)
    await write(one.name, async (writer) => {
      const { version } = one.decision;
      if (version !== undefined)
        await writer.dryRunRollback({ namespace, name: one.name }, version).catch(throwIfDenied);
      await refuseForbidden(writer, specsAfter(namespace, one));
    });
  await checkObjects(client, prepared, write);
  await checkTranslation(client, prepared, changed);
  await checkQuota(client, namespace, changed);
  return write;
}

/** An editor can write anything into the history, so the agent must check such steps as it would an editor's. */
async function writerFor(client: MusterClient, { plan, undone }: Prepared): Promise<Writer> {
  const byEditor = combined(undone.filter((one) => one.byEditor === true));
  const { role } = await client.self();
  const untrusted = new Set(
    role === "operator" ? [...byEditor.deployments, ...byEditor.objects].map(({ name }) => name) : [],
  );
  const editor = client.asEditorOf(plan.namespace);
  if (untrusted.size > 0 && (await editor.self()).role === "operator")
    throw new ProblemError({
      code: "unsupported",
      message:
        "an editor has written these releases, and this agent cannot limit an operator to an editor's permissions",
      next: "upgrade the agent, or undo as an editor",
    });
  return async (name, send) => {
    await send(untrusted.has(name) ? editor : client).catch((error: unknown) => {
      if (!untrusted.has(name) || !(error instanceof ProblemError) || error.problem.code !== "forbidden")
        throw error;
      throw new ProblemError({
        code: "forbidden",
        message: `an editor has written the release history, so the undo runs as an editor: ${error.message}`,
        next: "apply the earlier files instead",
      });
    });
  };
}

/** Returns the spec that the undo declares last, if any. After a rollback, its template is still the current one. */
async function checkObjects(client: MusterClient, { plan, objects }: Prepared, write: Writer): Promise<void> {
  const { namespace } = plan;
  const changed = objects.filter(({ decision }) => decision.text !== undefined);
  const deployments = changed.length === 0 ? [] : await client.deployments(namespace);
  for (const { name, before, current } of changed) {
    const problem = documentChangeProblem(deployments, { namespace, name }, current, before?.alias);
    if (problem !== undefined)
      await write(name, async (writer) => {
        if ((await writer.self()).role !== "operator") throw new ProblemError(problem);
      });
  }
}

/** Checks the workloads that follow the restored Kubernetes objects. */
async function checkTranslation(
  client: MusterClient,
  { plan: { namespace }, objects }: Prepared,
  changed: readonly Decided[],
): Promise<void> {
  const specs = changed
    .flatMap((one) => specsAfter(namespace, one))
    .filter(({ template }) => template.document);
  const steps = objects.filter(({ decision }) => decision.text !== undefined);
  if (specs.length + steps.length === 0 || (await client.self()).role === "operator") return;
  const { specsGainingNames } = await import("../kubernetes/restored-objects.ts");
  await refuseForbidden(client, await specsGainingNames(client, namespace, specs, steps));
}

async function checkQuota(
  client: MusterClient,
  namespace: string,
  changed: readonly Decided[],
): Promise<void> {
  const declared = changed.flatMap((one) => {
    const limits = one.view?.rollout?.former.find(({ version }) => version === one.decision.version)?.limits;
    return specsAfter(namespace, one).map((spec) => ({ ...demandOf(spec), ...(limits && { limits }) }));
  });
  if (declared.length > 0) await client.planQuota(namespace, { declared, deleted: [] });
}

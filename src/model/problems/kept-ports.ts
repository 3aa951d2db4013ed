/** The problem of a port that is public only because it was before the upgrade. */
import { deploymentName } from "../deployment/spec.ts";
import { ingressProgram } from "../ingress/host-ports.ts";
import { exposureOf } from "../network/exposure.ts";
import { formatPortName, formatStatement, type Notation } from "../network/port-advice.ts";
import type { WatchedDeployment } from "../watch/stream.ts";
import type { DeploymentProblem } from "./deployment-problem.ts";

export const keptPortId = "kept-port";

/** Returns nothing while `others` has only work in progress, which would otherwise be rated as an outage. */
export function keptPortProblems(
  view: Omit<WatchedDeployment, "images" | "labels">,
  others: readonly DeploymentProblem[],
): readonly DeploymentProblem[] {
  const kept = view.ports.filter(
    (one) => one.published !== undefined && exposureOf(one, view.exposure) === "kept",
  );
  const [port] = kept;
  // The ingress's ports are meant to be public.
  if (port === undefined || others[0]?.needs === "time" || deploymentName(view) === ingressProgram) return [];
  const notation = view.outline.isKubernetes === true ? "kubernetes" : "manifest";
  const choice = (one: Notation): string =>
    `${formatStatement(port, one, true)} or ${formatStatement(port, one, false)}`;
  // A Compose project is an application, and nothing else distinguishes its services.
  const inCompose =
    notation === "manifest" && view.application !== undefined ? ` (Compose: ${choice("compose")})` : "";
  const message = `public since before the upgrade: port ${kept.map(formatPortName).join(", ")}; apply ${choice(notation)}${inCompose}`;
  const helps = [
    {
      kind: "follow-program",
      text: "write one of them in its file (for an alias: public: true or false), and apply it once every machine is upgraded; that replaces no replica",
    },
  ] as const;
  return [
    {
      kind: "reported",
      id: keptPortId,
      message,
      sinceMs: view.rollout?.declaredMs ?? 0,
      replicas: [],
      needs: "attention",
      helps,
    },
  ];
}

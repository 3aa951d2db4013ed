/** The problem of a port that is public only because it was before the upgrade. */
import { deploymentName } from "../deployment/spec.ts";
import { ingressProgram } from "../ingress/host-ports.ts";
import { exposureOf } from "../network/exposure.ts";
import { formatPortName, formatStatement, joinPortRanges, type Notation } from "../network/port-advice.ts";
import { allPortsOf } from "../network/published-aliases.ts";
import type { DeploymentView } from "../views.ts";
import type { DeploymentProblem } from "./deployment-problem.ts";

export function keptPortProblems({ spec, rollout }: DeploymentView): readonly DeploymentProblem[] {
  const kept = allPortsOf(spec).filter(
    (one) => one.published !== undefined && exposureOf(one, spec.exposure) === "kept",
  );
  const [port] = kept;
  // The ingress's ports are meant to be public.
  if (port === undefined || deploymentName(spec) === ingressProgram) return [];
  const notation = spec.template.document === undefined ? "manifest" : "kubernetes";
  const choice = (one: Notation): string =>
    `${formatStatement(port, one, true)} or ${formatStatement(port, one, false)}`;
  // A Compose project is an application, and nothing else distinguishes its services.
  const inCompose =
    notation === "manifest" && spec.application !== undefined ? ` (Compose: ${choice("compose")})` : "";
  const message = `public since before the upgrade: port ${joinPortRanges(kept.map(formatPortName)).join(", ")}; apply ${choice(notation)}${inCompose}`;
  const helps = [
    {
      kind: "follow-program",
      text: "write one of them in its file (for an alias: public: true or false), and apply it; that replaces no replica",
    },
  ] as const;
  return [
    {
      kind: "reported",
      id: "kept-port",
      message,
      sinceMs: rollout?.declaredMs ?? 0,
      replicas: [],
      needs: "attention",
      helps,
    },
  ];
}

/** Errors and log messages for recovery after quorum loss, and for lineages that merge. */
import { causeText, type Cause } from "../../model/causes/cause.ts";
import type { Members } from "../../core/cohort/messages.ts";
import type {
  SurvivingState,
  RecoveryEvent,
  RecoveryRefusal,
} from "../../core/bootstrap/recovery/protocol.ts";
import { advise, brieflyForEach } from "../../model/problems/advice-text.ts";
import { unreachable } from "../../model/assert.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { withUnknownOutcome, type Problem } from "../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { formatImages } from "../../model/deployment/template.ts";
import type { LogFields, Logger } from "../../ports/logger.ts";
import { nodeNameOf, type FleetView, mayRespond } from "../cohorts/views/deployment-views.ts";
import { formatCohortName, isStore, recoveryLoss, storeKeyOf, storeName } from "../../model/storage/store.ts";
import type { NodeId } from "../../model/ids.ts";
import { documentNameField } from "../../model/storage/document-cohort.ts";
import { exclusiveRecoveryOf } from "../cohorts/routing/no-leader.ts";
import { formatCopyTime } from "../../format/copies-status.ts";

export interface NamingPorts {
  readonly view: FleetView;
  readonly fleet: () => Members;
}

export function refusalProblem(
  ports: NamingPorts,
  { record, refusal }: { readonly record: CohortRecord; readonly refusal: RecoveryRefusal },
): Problem {
  const name = formatCohortName(record);
  switch (refusal.kind) {
    case "led":
      return {
        code: "conflict",
        message: `${name} has a leader and a quorum: there is nothing to recover`,
      };
    case "unanswered":
      return {
        code: "unreachable",
        message: `${name} was not recovered: some running machines did not respond when asked for their copy of the Raft state`,
        next: "run the command again",
      };
    case "nothing-left":
      return {
        code: "unreachable",
        message: `${name} was not recovered: no running machine has its spec`,
        ...advise`start one of its voters (${deadVoters(ports, record).join(", ")}); if they are lost permanently, run ${brieflyForEach("forget-node", deadVoters(ports, record))} for each, then delete the deployment and apply it again`,
      };
    case "exclusive":
      if (isStore(record))
        return {
          code: "conflict",
          message: `${name} may still be running on unreachable machines: ${deadVoters(ports, record).join(", ")}`,
          ...advise`make sure that these machines are off, then give up ${recoveryLoss(record)}: ${{ kind: "recover-store", store: storeName(storeKeyOf(record)) }}`,
        };
      return {
        code: "conflict",
        message: `${name} is exclusive, and may still be running on unreachable machines: ${deadVoters(ports, record).join(", ")}${copiesWarning(ports, record)}`,
        ...advise`make sure that these machines are off, then: ${exclusiveRecoveryOf(record)}`,
      };
    case "failed":
      return withUnknownOutcome({
        code: "internal",
        message: `the recovery of ${name} failed: ${refusal.error}`,
        next: "run the command again on another node",
      });
    default:
      return unreachable(refusal);
  }
}

/** Returns the `cause` of the history event: which voters were lost, and where the state came from. */
export function recoveryCause(ports: NamingPorts, { newest, remains, lost, voters }: SurvivingState): Cause {
  // Classify the voters by the responses on which the recovery was decided, because membership may have
  // changed since.
  const respondents = new Set(remains.map(({ node }) => node));
  const dead = lost.filter((node) => !respondents.has(node)).map((node) => nodeNameOf(ports.view, node));
  const withoutState = lost
    .filter((node) => respondents.has(node))
    .map((node) => nodeNameOf(ports.view, node));
  const losses = lossesOf(dead, withoutState, voters.length);
  const source =
    newest === undefined
      ? causeText("from-record")
      : causeText("from-member", { node: nodeNameOf(ports.view, newest.node), index: newest.index });
  return causeText("recovered", { losses, source });
}

function lossesOf(dead: readonly string[], empty: readonly string[], voters: number): Cause {
  const fields = {
    dead: dead.join(", "),
    are: dead.length === 1 ? "is" : "are",
    empty: empty.join(", "),
    have: empty.length === 1 ? "has" : "have",
    count: dead.length + empty.length,
    voters,
  } as const;
  if (empty.length === 0) return causeText(dead.length === 0 ? "no-voters-lost" : "voters-lost", fields);
  return causeText(dead.length === 0 ? "voters-empty" : "voters-lost-and-empty", fields);
}

export function formatLastContact({ fleet, view }: NamingPorts, node: NodeId): string {
  const heardMs = fleet().dead.find(({ id }) => id === node)?.heardMs;
  const when = heardMs === undefined ? "an unknown time" : formatCopyTime(heardMs);
  return `${nodeNameOf(view, node)} was last heard at ${when}`;
}

function copiesWarning(ports: NamingPorts, { declaration, voters }: CohortRecord): string {
  if (declaration?.spec.template.copies === undefined) return "";
  const contacts = voters
    .filter((node) => !mayRespond(ports.view, node))
    .map((node) => `; ${formatLastContact(ports, node)}`);
  return `${contacts.join("")}. A recovery continues from the surviving copy of its volumes, and loses any later writes`;
}

function deadVoters({ view }: NamingPorts, { voters }: CohortRecord): readonly string[] {
  return voters.filter((node) => !mayRespond(view, node)).map((node) => nodeNameOf(view, node));
}

export const isolatedNote =
  "automatic recovery is suspended, because this machine reaches too little of the fleet and may be the one that is cut off";

const failures = {
  founding: ["warn", "recovery after quorum loss has not succeeded yet"],
  yielding: ["debug", "this cohort has not handed its replicas over to the deployment's other lineage yet"],
  confirming: ["debug", "the directory nodes did not confirm that this cohort is current; leading it anyway"],
  leftovers: ["warn", "failed to check whether this node has cohorts of deleted or superseded deployments"],
} as const;

/** Describes a spec that is discarded without an event, for the agent's log. */
export function discardedSpecFields(spec: DeploymentSpec): LogFields {
  return {
    deployment: deploymentName(spec),
    ...documentNameField(spec),
    replicas: spec.replicas,
    images: formatImages(spec.template),
    next: "apply the deployment again if you still need it",
  };
}

export function logRecovery(logger: Logger, event: RecoveryEvent): void {
  const about = "record" in event ? { deployment: deploymentName(event.record) } : {};
  switch (event.kind) {
    case "unlinked":
      return logger.warn(
        "recovery after quorum loss is suspended while this machine's link is down or its gateway does not respond",
      );
    case "exclusive-waits":
      return logger.warn("an exclusive deployment is waiting for a majority of its voters", about);
    case "nothing-left":
      return logger.error(
        "all machines that had a deployment's spec are lost; it cannot be recovered",
        about,
      );
    case "not-founded":
      return logger.warn("recovery after quorum loss has not succeeded yet", {
        ...about,
        reason: event.reason,
      });
    case "reminded":
      return logger.warn(
        "a deployment's latest spec was lost when its voters' disks were rolled back; restored it from the cohort record",
        about,
      );
    case "holds":
      return logger.info("a deployment has two lineages; this one takes precedence", {
        ...about,
        other: event.other,
      });
    case "deleted-elsewhere":
      return logger.info("the deployment was deleted while this cohort was unreachable", {
        ...about,
        other: event.other,
      });
    case "yielded":
      return logger.info("deployment superseded by another lineage", {
        group: event.group,
        holding: event.holding,
      });
    case "creation-dropped":
      return logger.warn(
        "an interrupted creation has been discarded; apply it again if its request had succeeded",
        { logCode: "discarded-creation", ...discardedSpecFields(event.spec) },
      );
    case "declared-in-vain":
      return logger.warn(
        "a deployment was deleted while this cohort was unreachable; later changes made here are discarded",
        { logCode: "discarded-by-deletion", ...discardedSpecFields(event.spec) },
      );
    case "failed": {
      const [level, message] = failures[event.at];
      return logger[level](message, { group: event.group, error: event.error });
    }
    default:
      return unreachable(event);
  }
}

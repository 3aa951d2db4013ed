/** The requests of `volume verify`: comparing the copies of a replicated volume, and choosing one of them. */
import type { DeploymentKey, DeploymentsApi } from "../../../api/deployments.ts";
import type { KeepCopyRequest, KeptCopyView, VerifyResponse } from "../../../api/volumes.ts";
import type { WriteOptions, WriteResponse } from "../../../api/writes.ts";
import type { UserChange } from "../../../core/cohort/log/commands.ts";
import { formatBytes } from "../../../format/bytes.ts";
import { formatCopyTime, formatSplitWrites } from "../../../format/copies-status.ts";
import { joined } from "../../../format/counting.ts";
import { unknownProblem } from "../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { isSameName } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { advise, commandName } from "../../../model/problems/advice-text.ts";
import { activeCopies } from "../../../model/problems/copies-diagnosis.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { noCopiesProblem } from "../../../model/storage/copies-conflicts.ts";
import type { FoundCopy } from "../../../model/storage/found-copies.ts";
import { copyBytesOf, type CopiesView } from "../../../model/storage/replication.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { surveyCopies } from "../../cohorts/copy-survey.ts";
import { mayRespond, nodeNameOf } from "../../cohorts/views/deployment-views.ts";
import { confirmedView } from "../../cohorts/views/located-view.ts";
import { findMember } from "../../fleet/node-settings/run-on-node.ts";
import { copyNodeNamed, type LostCopiesPorts } from "./lost-copies.ts";

export interface VerifyPorts extends LostCopiesPorts {
  readonly deployments: Pick<DeploymentsApi, "inspect"> & {
    change(
      key: DeploymentKey,
      options: WriteOptions,
      change: UserChange,
    ): Promise<Outcome<WriteResponse, Problem>>;
  };
}

type ChosenCopy = FoundCopy & { readonly nodeName: string };

export async function verifyCopies(
  ports: VerifyPorts,
  key: DeploymentKey,
  replica: number | undefined,
  options: WriteOptions,
): Promise<Outcome<VerifyResponse, Problem>> {
  const view = await leaderView(ports, key);
  if (!view.ok) return view;
  const active = activeCopies(view.value).map((slot) => slot.replica);
  // Without an active slot, the log's refusal for the first replica gives the reason.
  const replicas = replica === undefined && active.length > 0 ? active : [replica ?? 0];
  const written = await ports.deployments.change(key, options, { kind: "verify-copies", replicas });
  return written.ok ? ok({ replicas, index: written.value.index }) : written;
}

export async function keepCopy(
  ports: VerifyPorts,
  key: DeploymentKey,
  request: KeepCopyRequest,
  options: WriteOptions,
): Promise<Outcome<KeptCopyView, Problem>> {
  const view = await leaderView(ports, key);
  if (!view.ok) return view;
  const slot = selectSlot(view.value, request.replica);
  if (!slot.ok) return slot;
  const chosen = await usableCopy(ports, view.value, slot.value, request.node);
  if (!chosen.ok) return chosen;
  const { replica, node, nodeName } = chosen.value;
  if (request.dryRun !== true) {
    const consent = request.mayLoseWrites === true ? ({ mayLoseWrites: true } as const) : {};
    const written = await ports.deployments.change(key, options, {
      kind: "keep-copy",
      replica,
      node,
      ...consent,
    });
    if (!written.ok) return written;
  }
  const isCurrent = slot.value.copies.some((copy) => copy.node === node && copy.state === "current");
  return ok({
    replica,
    node,
    nodeName,
    isCurrent,
    notes: consequencesOf(view.value, slot.value, chosen.value),
  });
}

async function leaderView(
  { deployments }: VerifyPorts,
  key: DeploymentKey,
): Promise<Outcome<DeploymentView, Problem>> {
  const view = await deployments.inspect(key);
  if (!view.ok || view.value.freshness.source === "steward") return view;
  return refused(unknownProblem(key, "nothing was changed"));
}

function selectSlot(
  { copies = [], spec }: DeploymentView,
  replica: number | undefined,
): Outcome<CopiesView, Problem> {
  const [slot, another] = copies.filter((one) => one.replica === (replica ?? one.replica));
  if (slot === undefined) return refused(noCopiesProblem(spec, replica ?? 0));
  if (another === undefined) return ok(slot);
  return refused({
    code: "conflict",
    message: `several replicas of ${deploymentName(spec)} have copies, and a copy is chosen for one replica at a time`,
    next: `specify the replica, as in ${spec.name}/${slot.replica}`,
  });
}

async function usableCopy(
  ports: VerifyPorts,
  deployment: DeploymentView,
  { replica, copies }: CopiesView,
  wanted: string,
): Promise<Outcome<ChosenCopy, Problem>> {
  const subject = `replica ${replica} of ${deploymentName(deployment)}`;
  const hint = advise`${{ kind: "list-volumes" }} lists the copies`;
  const noCopy = refused({
    code: "not-found",
    message: `${subject} has no copy on ${wanted}`,
    ...hint,
  } as const);
  // A lost machine may have had the same name, and `copyNodeNamed` would prefer that one.
  const live = copies.find(({ nodeName, isNodeUp }) => isNodeUp && isSameName(nodeName, wanted));
  const listed = live?.node ?? (await copyNodeNamed(ports, deployment, wanted));
  // No record lists an old copy that an operator has renamed to use it again.
  const node = listed ?? (await liveNodeNamed(ports, wanted));
  if (node === undefined) return noCopy;
  const view = await confirmedView(ports, [node]);
  const nodeName = nodeNameOf(view, node);
  if (!mayRespond(view, node))
    return refused({
      code: "conflict",
      message: `${subject} cannot continue from the copy on ${nodeName}, because that node is down`,
      next: `start ${nodeName}, and run the command again`,
    });
  const survey = await surveyCopies({ ...ports, view }, deployment.id, [node]);
  if (!survey.ok) return survey;
  const found = survey.value.find((copy) => copy.replica === replica);
  if (found !== undefined && found.state !== "inconsistent") return ok({ ...found, nodeName });
  if (found === undefined && listed === undefined) return noCopy;
  const reason =
    found === undefined
      ? "is missing"
      : "is incomplete: its image was deleted or truncated, or a resync has not finished";
  return refused({ code: "conflict", message: `the copy of ${subject} on ${nodeName} ${reason}`, ...hint });
}

async function liveNodeNamed({ discovery }: VerifyPorts, wanted: string): Promise<NodeId | undefined> {
  const member = await findMember(discovery, wanted, ["alive"]);
  return member.ok ? member.value.id : undefined;
}

function consequencesOf(
  { spec, replicas }: DeploymentView,
  slot: CopiesView,
  chosen: ChosenCopy,
): readonly string[] {
  const { replica, node, nodeName } = chosen;
  const holder = replicas.find((one) => one.replica === replica && one.phase !== "broken");
  const start =
    holder === undefined || slot.isUnusable === true
      ? `uses the copy on ${nodeName} at its next start`
      : holder.node === node
        ? `stays on ${nodeName}, without a restart`
        : `stops on ${holder.nodeName}, and starts from the copy on ${nodeName}`;
  const notes = [`replica ${replica} of ${deploymentName(spec)} ${start}`, ...lossesOf(slot, chosen)];
  const others = slot.copies.filter((copy) => copy.node !== node).map((copy) => copy.nodeName);
  if (others.length === 0) return notes;
  return [
    ...notes,
    `the image on ${joined(others)} stays there as an old copy, until ${commandName("remove-data")} --old removes it`,
    `the replica has one current copy until a new second copy is complete, which needs another ${formatBytes(copyBytesOf(spec, [slot]))} of disk space`,
  ];
}

function lossesOf(
  { copies, difference }: CopiesView,
  { node, nodeName, writtenMs }: ChosenCopy,
): readonly string[] {
  const { state, outdatedSinceMs = writtenMs } = copies.find((copy) => copy.node === node) ?? {};
  const losses: string[] = [];
  if (state !== "current")
    losses.push(
      `the copy on ${nodeName} is outdated: the replica loses all writes since about ${formatCopyTime(outdatedSinceMs)}`,
    );
  if (difference?.kind === "history" && difference.nodeNames[1] !== nodeName)
    losses.push(
      `the replica loses ${formatSplitWrites(difference)}, which only ${difference.nodeNames[1]} has`,
    );
  return losses.length > 0
    ? losses
    : [
        `the copy on ${nodeName} has received every acknowledged write, and its image is kept as it is now: damage stays, and if you have restored an older image, the later writes are lost`,
      ];
}

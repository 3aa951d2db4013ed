/**
 * Pure functions that convert a cohort's state into the status updates and history that watch clients
 * receive.
 */
import type { WatchedFacts } from "../../core/cohort/machine.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import type { KeptHistory } from "../../core/watch/bookmark.ts";
import { lineageIn, originOf } from "../../core/watch/position.ts";
import type { NodeId } from "../../model/ids.ts";
import type { StatusUpdate } from "../../model/watch/status-update.ts";
import { outlineOf } from "../../model/problems/template-outline.ts";
import type { WatchedDeployment } from "../../model/watch/stream.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { canonicalJson } from "../../model/canonical-json.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import { deploymentView, type FleetView } from "../cohorts/views/deployment-views.ts";
import { documentViewOf, storedDocumentOf } from "../../model/storage/document-cohort.ts";
import { versionTag } from "../../model/deployment/spec-version.ts";
import { allPortsOf } from "../../model/network/published-aliases.ts";

/** Returns a short hash that is the same on all nodes for equal values. */
export function digestOf(value: object): string {
  return sha256Hex(canonicalJson(value)).slice(0, 12);
}

export function statusUpdateOf(
  state: CohortState,
  fleet: FleetView,
  { node, isLeader, ...facts }: { readonly node: NodeId; readonly isLeader: boolean } & WatchedFacts,
  keyedHash: (text: string) => string,
): StatusUpdate {
  const { group, index, historyCount } = state;
  const source = isLeader ? "steward" : "member";
  const fullView = deploymentView(state, fleet, isLeader ? node : undefined, { source, node, index }, facts);
  const { spec, epoch: _epoch, freshness: _freshness, ...view } = fullView;
  const { containers, labels } = spec.template;
  const is: WatchedDeployment = {
    ...view,
    images: containers.map(({ image }) => image),
    ports: allPortsOf(spec),
    ...omitUndefined({ exposure: spec.exposure }),
    labels,
    ...omitUndefined({ programs: spec.programs, application: spec.application, after: spec.after }),
    outline: outlineOf(spec.template),
    specTag: digestOf([state.declaredMs, state.specVersion, versionTag(fullView)]),
  };
  const { epoch, firstEpoch } = originOf(state, state.relations?.first);
  const stored = storedDocumentOf(spec);
  const document = stored && documentViewOf(stored);
  // Viewers get this digest in a line's version, and could test guesses at the spec against an unkeyed one.
  const digest = keyedHash(canonicalJson(document ?? is)).slice(0, 12);
  return {
    group,
    epoch,
    firstEpoch,
    index,
    historyCount,
    isSteward: isLeader,
    digest,
    is,
    ...omitUndefined({ document }),
  };
}

export function keptHistoryOf(state: CohortState): KeptHistory {
  const { group, relations, history, historyCount, declaredMs, status } = state;
  const ancestors = relations?.line.map((ancestor) => ancestor.group) ?? [];
  const lineages = [...ancestors, group].map(lineageIn);
  return { lineages, lines: history, count: historyCount, declaredMs, isEnded: status === "deleted" };
}

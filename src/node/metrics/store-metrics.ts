/** The availability of key-value stores and documents, as metrics. */
import { countMissingVoters } from "../../core/cohort/voters.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../model/ids.ts";
import { isStore, lineageKey, storeKeyOf, storeName } from "../../model/storage/store.ts";
import type { MetricFamily } from "../../model/usage/metric.ts";
import type { NodeView } from "../../model/views.ts";
import { isDocument } from "../../model/storage/document.ts";
import { isUp } from "../../model/fleet/member.ts";
import type { StoreState } from "../../core/cohort/store/state.ts";
import { expectsBackups } from "../../model/storage/ended-backups.ts";

interface Cohort {
  readonly record: CohortRecord;
  readonly state:
    { readonly status: string; readonly voters: readonly NodeId[]; readonly store?: StoreState } | undefined;
  readonly isLeader: boolean;
  readonly leader: NodeId | undefined;
}

/**
 * Returns the metric `muster_value_store_has_leader`. A directory node that is not in the store's cohort
 * exports 0, so the metric still has a sample when all nodes of the cohort are dead.
 */
export function storeLeaders(
  cohorts: readonly Cohort[],
  directoryRecords: readonly CohortRecord[],
  nodes: readonly NodeView[],
): MetricFamily {
  // Check that the leader is up, because a Raft learner never starts an election and so keeps naming a dead
  // leader.
  const up = idsOfLive(nodes);
  const samples = [
    ...directoryRecords.filter(({ deleted }) => !deleted).map((record) => ({ record, leader: undefined })),
    ...cohorts.filter(({ state }) => state?.status === "active"),
  ]
    .filter(({ record }) => isStore(record))
    .map(({ record, leader }) => {
      const key = storeKeyOf(record);
      const labels = { namespace: key.namespace, store: key.name };
      return [storeName(key), { labels, value: Number(leader !== undefined && up.has(leader)) }] as const;
    });
  return {
    type: "gauge",
    name: "muster_value_store_has_leader",
    help: "1 if this node is a member of a key-value store and knows a live leader, else 0.",
    samples: [...new Map(samples).values()],
  };
}

/** Returns the metric `muster_value_store_missing_voters` for the stores that this node leads. */
export function missingStoreVoters(cohorts: readonly Cohort[], nodes: readonly NodeView[]): MetricFamily {
  const up = idsOfLive(nodes);
  const aliveCount = nodes.filter(({ status }) => status === "alive").length;
  return {
    type: "gauge",
    name: "muster_value_store_missing_voters",
    help: "Number of further live voters that a key-value store should have. Exported by the store's leader.",
    samples: cohorts.flatMap(({ record, state, isLeader }) => {
      if (!isLeader || !isStore(record) || state?.status !== "active") return [];
      const { namespace, name } = storeKeyOf(record);
      const value = countMissingVoters(state.voters, (node) => up.has(node), aliveCount);
      return [{ labels: { namespace, store: name }, value }];
    }),
  };
}

/** Returns the metric `muster_backups_expected`, which outlives a deleted add-on. Only the backup add-on writes a lineage. */
export function expectedBackups(cohorts: readonly Cohort[]): MetricFamily {
  return {
    type: "gauge",
    name: "muster_backups_expected",
    help: "1 from the installation of a backup add-on until its explicit removal. Exported by the leader of its store.",
    samples: cohorts.flatMap(({ record, state, isLeader }) => {
      const values =
        isLeader && isStore(record) && state?.status === "active" ? (state.store?.values ?? []) : [];
      if (!values.some(({ key }) => key === lineageKey)) return [];
      const { namespace, name } = storeKeyOf(record);
      return [{ labels: { namespace, deployment: name }, value: Number(expectsBackups(values)) }];
    }),
  };
}

/** Returns the metric `muster_documents_without_leader`, which has one sample for each namespace. */
export function leaderlessDocuments(
  cohorts: readonly Cohort[],
  directoryRecords: readonly CohortRecord[],
  nodes: readonly NodeView[],
): MetricFamily {
  const up = idsOfLive(nodes);
  const documents = new Map<string, { readonly namespace: string; readonly hasLeader: boolean }>();
  for (const { deployment, namespace, voters, deleted } of directoryRecords.filter(isDocument)) {
    const hasLeader = 2 * voters.filter((node) => up.has(node)).length > voters.length;
    if (!deleted) documents.set(deployment, { namespace, hasLeader });
  }
  for (const { record, state, leader } of cohorts) {
    if (!isDocument(record) || state?.status !== "active") continue;
    const hasLeader = leader !== undefined && up.has(leader);
    documents.set(record.deployment, { namespace: record.namespace, hasLeader });
  }
  return {
    type: "gauge",
    name: "muster_documents_without_leader",
    help: "Documents without a live leader, among those for which this node is a member or a directory node.",
    samples: [...Map.groupBy(documents.values(), ({ namespace }) => namespace)].map(([namespace, all]) => ({
      labels: { namespace },
      value: all.filter(({ hasLeader }) => !hasLeader).length,
    })),
  };
}

function idsOfLive(nodes: readonly NodeView[]): ReadonlySet<NodeId> {
  return new Set(nodes.filter(isUp).map(({ id }) => id));
}

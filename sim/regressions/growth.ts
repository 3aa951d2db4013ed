/** Tables and files that grow with every name or machine that a fleet has ever had. */
import type { Regression } from "./regression.ts";

type Test = Pick<Regression, "testFile" | "testName">;

const names = { testFile: "./sim/fleet/growth.test.ts", testName: "with new names" };
const machines = { testFile: "./sim/fleet/growth.test.ts", testName: "machines that join" };
const nodeTables = (testName: string): Test => ({ testFile: "./sim/fleet/node-tables.test.ts", testName });
const leader = nodeTables("a leader forgets");
const addresses = {
  testFile: "./src/adapters/fabrics/host/services/service-addresses.test.ts",
  testName: "a long file keeps",
};

/** Returns a row whose patch makes the statement that starts with `original` do nothing. */
function without(table: string, file: string, original: string, test: Test): Regression {
  const patches = [{ file, original, replacement: `if (false) ${original}` }];
  return { bug: `no bound on ${table}`, patches, ...test };
}

const volumesTest = "./src/adapters/volumes/local-volumes.test.ts";

const balancer = {
  testFile: "./test/integration/balancer-connections.test.ts",
  testName: "forgets old addresses",
};
const balancerFile = "adapters/fabrics/host/services/balancer.ts";

export const growth: readonly Regression[] = [
  without("the balancer's address file", balancerFile, "this.#addresses.compact(", balancer),
  {
    bug: "a restarted balancer forgets the addresses of services that are not set yet",
    patches: [
      {
        file: balancerFile,
        original: "if (this.#isSettled) this.#addresses.compact(",
        replacement: "this.#addresses.compact(",
      },
    ],
    ...balancer,
  },
  {
    bug: "the address of a long-lived service is forgotten as soon as the service is removed",
    patches: [{ file: balancerFile, original: "this.#addresses.release(deployment);", replacement: "" }],
    ...balancer,
  },
  without(
    "the directories of removed volumes",
    "adapters/volumes/local-copier.ts",
    "await this.#volumes.removeIfEmpty(",
    { testFile: volumesTest, testName: "is removed after its last volume" },
  ),
  {
    bug: "a deployment's directory is removed while a volume is being added",
    patches: [
      {
        file: "adapters/volumes/local-volumes.ts",
        original: "this.#parentLock.run(deployment, work)",
        replacement: "work()",
      },
    ],
    testFile: volumesTest,
    testName: "an empty directory stays",
  },
  without("the cached DNS names", "node/network/network.ts", "this.names.sweep()", names),
  without("a secondary's call times", "node/replication/secondary.ts", "this.#calledAt.delete(", names),
  {
    bug: "no bound on the standby images",
    patches: [
      {
        file: "node/promises/admission/standby-images.ts",
        original: "this.#dropExpired();\n    this.#kept.set(",
        replacement: "this.#kept.set(",
      },
    ],
    ...names,
  },
  without("the peer monitor's tables", "node/cohorts/liveness/peer-monitor.ts", "table.delete(id)", machines),
  without("the network fingerprints", "node/network/network.ts", "this.#seen.delete(event.member", machines),
  without(
    "the times of the last datagrams",
    "node/fleet/membership/membership.ts",
    "this.#lastDatagramAt.delete(event.member.id)",
    machines,
  ),
  without("a leader's backoffs", "core/cohort/scheduling/scheduler.ts", "forgetUnknownNodes(", leader),
  without(
    "the refusals of data nodes",
    "core/cohort/scheduling/data-node-scheduler.ts",
    "forgetUnknownNodes(",
    leader,
  ),
  without("the avoided targets of moves", "core/cohort/scheduling/balance.ts", "forgetUnknownNodes(", leader),
  without("a leader's inquiries", "core/cohort/leader/pending-calls.ts", "forgetUnknownNodes(", leader),
  without("a leader's boot IDs", "core/cohort/leader/returning-nodes.ts", "forgetUnknownNodes(", leader),
  without(
    "the nodes seen alive",
    "core/bootstrap/recovery/majority-watch.ts",
    "this.#seenAlive.clear()",
    nodeTables("the quorum watch"),
  ),
  without(
    "the times of deaths",
    "core/bootstrap/recovery/majority-watch.ts",
    "keepNewest(",
    nodeTables("the quorum watch"),
  ),
  without(
    "the greeted nodes",
    "core/endpoints/subscriber.ts",
    "keepNewest(",
    nodeTables("a subscriber greets"),
  ),
  without(
    "the node names of a stream",
    "client/streams/node-events.ts",
    "keepNewest(",
    nodeTables("long-running clients"),
  ),
  without(
    "the node names of a dashboard",
    "addons/ui/state/dashboard-state.ts",
    "keepNewest(",
    nodeTables("long-running clients"),
  ),
  without("the queues of Kubernetes namespaces", "kubernetes/objects/object-store.ts", "keepNewest(", {
    testFile: "./src/kubernetes/objects/namespace-queue.test.ts",
    testName: "a store keeps the queues",
  }),
  without(
    "the service addresses",
    "adapters/fabrics/host/services/service-addresses.ts",
    "keepNewest(",
    addresses,
  ),
];

/** Bugs in network IDs, freed namespaces and removed quotas. */
import type { Regression } from "./regression.ts";

export const namespaces: readonly Regression[] = [
  {
    bug: "a new namespace takes the network ID of another",
    patches: [
      {
        file: "node/fleet/namespaces.ts",
        original: "withFreeId(wanted, this.#known.all)",
        replacement: "wanted",
      },
    ],
    testFile: "./src/node/fleet/namespaces.test.ts",
    testName: "collides with another's gets the next one",
  },
  {
    bug: "a replica starts before its node knows the namespace's network ID",
    patches: [
      { file: "node/network/network.ts", original: "await namespaces.ensureKnown(", replacement: "void (" },
    ],
    testFile: "./sim/network/namespace-reuse.test.ts",
    testName: "has its own ID from its first replica on",
  },
  {
    bug: "a packet from a namespace without a network ID arrives unmarked, and is accepted",
    patches: [
      {
        file: "adapters/fabrics/host/rules/rule-elements.ts",
        original: "id ?? allowedMark",
        replacement: "id ?? 0",
      },
    ],
    testFile: "./src/adapters/fabrics/host/rules/rule-elements.test.ts",
    testName: "without one is guarded",
  },
  {
    bug: "namespaces from both sides of a partition keep sharing a network ID",
    patches: [
      {
        file: "node/fleet/namespaces.ts",
        original: "loser !== undefined && this.isSettled",
        replacement: "false",
      },
    ],
    testFile: "./sim/network/namespace-reuse.test.ts",
    testName: "colliding names from both sides",
  },
  {
    bug: "a new network ID undoes a concurrent closing, or is lost to it",
    patches: [
      {
        file: "core/directory/kinds/namespaces.ts",
        original: "skippedIds === (winner.skippedIds ?? 0)",
        replacement: "true",
      },
    ],
    testFile: "./src/node/fleet/namespaces.test.ts",
    testName: "does not undo a concurrent closing",
  },
  {
    bug: "a namespace with only a store or document is marked as unused",
    patches: [
      {
        file: "node/requests/namespace-sweeper.ts",
        original: "[indexRefOf, storeIndexRefOf, documentIndexRefOf]",
        replacement: "[indexRefOf]",
      },
    ],
    testFile: "./sim/network/namespace-reuse.test.ts",
    testName: "only a closed namespace without",
  },
  {
    bug: "a namespace with a quota is freed",
    patches: [
      { file: "node/requests/namespace-sweeper.ts", original: " && !withQuota.has(name)", replacement: "" },
    ],
    testFile: "./sim/network/namespace-reuse.test.ts",
    testName: "only a closed namespace without",
  },
  {
    bug: "an open namespace is freed",
    patches: [{ file: "node/requests/namespace-sweeper.ts", original: "!isOpen && ", replacement: "" }],
    testFile: "./sim/network/namespace-reuse.test.ts",
    testName: "only a closed namespace without",
  },
  {
    bug: "a minority marks a namespace as unused",
    patches: [
      {
        file: "node/requests/namespace-sweeper.ts",
        original: " || missingDirectoryNodes(discovery, ref.key, read).length > 0",
        replacement: "",
      },
    ],
    testFile: "./sim/network/namespace-reuse.test.ts",
    testName: "a minority frees no namespace",
  },
  {
    bug: "a namespace that is used again after its mark is freed",
    patches: [
      {
        file: "node/fleet/namespaces.ts",
        original: "if (known.stage !== undefined) this.#changeInBackground(this.#renewed(known));",
        replacement: "",
      },
    ],
    testFile: "./src/node/fleet/namespaces.test.ts",
    testName: "used again after its mark",
  },
  {
    bug: "a namespace that was freed behind a partition hides its deployments",
    patches: [
      {
        file: "node/fleet/namespaces.ts",
        original: "known.stage === undefined) continue",
        replacement: "true) continue",
      },
    ],
    testFile: "./sim/network/namespace-reuse.test.ts",
    testName: "freed while the other side",
  },
  {
    bug: "a cohort whose creator died stays without a namespace entry",
    patches: [
      {
        file: "node/fleet/namespaces.ts",
        original: "this.#keepUsed(true)",
        replacement: "this.#keepUsed(false)",
      },
    ],
    testFile: "./src/node/fleet/namespaces.test.ts",
    testName: "registers the missing namespace",
  },
  {
    bug: "a stale machine opens a namespace whose tombstone was evicted",
    patches: [
      {
        file: "node/fleet/directory/namespace-record.ts",
        original: '({ ...entry, isOpen: false, stage: "unused" })',
        replacement: "entry",
      },
    ],
    testFile: "./sim/network/namespace-reuse.test.ts",
    testName: "returns after its tombstones were evicted",
  },
  {
    bug: "a stale machine restores a quota whose tombstone was evicted",
    patches: [
      {
        file: "node/fleet/directory/known-entries.ts",
        original: "return removal.supersede(entry, this.#horizon)",
        replacement: "return entry",
      },
    ],
    testFile: "./sim/network/namespace-reuse.test.ts",
    testName: "returns after its tombstones were evicted",
  },
  {
    bug: "a restart forgets the horizon, so a stale machine restores a quota",
    patches: [
      {
        file: "node/fleet/directory/stored-horizon.ts",
        original: "await this.#disk.save(horizon);",
        replacement: "",
      },
    ],
    testFile: "./sim/network/namespace-reuse.test.ts",
    testName: "returns after its tombstones were evicted",
  },
  {
    bug: "a horizon rises before the older live entries have arrived",
    patches: [
      {
        file: "node/fleet/directory/stored-horizon.ts",
        original: "pollsToWait = 4",
        replacement: "pollsToWait = 1",
      },
    ],
    testFile: "./src/node/fleet/directory/known-entries.test.ts",
    testName: "arrives a few polls after",
  },
  {
    bug: "a node that lost its entries takes all old quotas for removed ones",
    patches: [
      {
        file: "node/fleet/directory/stored-horizon.ts",
        original: "if (this.#known.all.length > 0) ",
        replacement: "",
      },
    ],
    testFile: "./src/node/fleet/directory/known-entries.test.ts",
    testName: "lost its stored entries",
  },
  {
    bug: "a removal from a clock a year ahead removes a later quota",
    patches: [
      {
        file: "node/fleet/quotas.ts",
        original: "isEmptyQuota(quota) ? this.#removalCounter(name) : this.#nextCounter()",
        replacement: "this.#nextCounter()",
      },
    ],
    testFile: "./sim/network/namespace-reuse.test.ts",
    testName: "a quota change wins over one",
  },
  {
    bug: "a quota from a clock a year ahead cannot be changed",
    patches: [
      {
        file: "node/fleet/quotas.ts",
        original: "wallMs, this.#record.known.nextCounter, this.#storage.known.nextCounter",
        replacement: "wallMs",
      },
    ],
    testFile: "./sim/network/namespace-reuse.test.ts",
    testName: "a quota change wins over one",
  },
];

/** Bugs in certificates, keys, tokens, invites and the access record. */
import type { Regression } from "./regression.ts";

export const trust: readonly Regression[] = [
  {
    bug: "an expired certificate cuts a machine off",
    patches: [
      {
        file: "adapters/transports/tls/peer-check.ts",
        original: "if (certificate.ca) return",
        replacement: "if (certificate.ca || Date.parse(certificate.validTo) < Date.now()) return",
      },
    ],
    testFile: "./test/contract/transport-keys.test.ts",
    testName: "connect and join",
  },
  {
    bug: "a certificate with a bad signature is accepted",
    patches: [
      {
        file: "adapters/transports/tls/peer-check.ts",
        original: " || !certificate.verify(root.publicKey)",
        replacement: "",
      },
    ],
    testFile: "./test/contract/transport-keys.test.ts",
    testName: "a bad signature is still refused",
  },
  {
    bug: "a certificate for another usage is accepted",
    patches: [
      {
        file: "adapters/transports/tls/peer-check.ts",
        original: "keyUsage.includes(usage)",
        replacement: "true",
      },
    ],
    testFile: "./test/contract/transport-keys.test.ts",
    testName: "unless it is for a node",
  },
  {
    bug: "a machine that missed key changes is not told how to return",
    patches: [
      {
        file: "adapters/transports/tls/tls-transport.ts",
        original: "failure.detail === otherFleet",
        replacement: "false",
      },
    ],
    testFile: "./test/contract/transport-keys.test.ts",
    testName: "returns or is told how",
  },
  {
    bug: "a key chain grows until it cannot be sent or loaded",
    patches: [
      {
        file: "node/fleet/trust/forgotten-nodes.ts",
        original: "if (isFull(keyring.chain))",
        replacement: "if (false)",
      },
    ],
    testFile: "./sim/fleet/forget-node.test.ts",
    testName: "refuses a further change",
  },
  {
    bug: "a clock that is ahead lets a minority with partial views change the keys",
    patches: [
      {
        file: "node/fleet/trust/partial-rotation.ts",
        original: "above.length === 0 || mayShrink",
        replacement: "above.length === 0 || hour > this.#peak.hour + 24",
      },
    ],
    testFile: "./sim/large-fleets/trust.test.ts",
    testName: "does not shrink the fleet",
  },
  {
    bug: "a resumed snapshot repeats the nonces of datagrams",
    patches: [
      {
        file: "adapters/transports/tls/datagram-seal.ts",
        original: "Math.abs(wallMs - this.#sealedAtMs) > resumedAfterMs",
        replacement: "this.#nonce === 0n",
      },
    ],
    testFile: "./src/adapters/transports/tls/datagram-seal.test.ts",
    testName: "nonces count up",
  },
  {
    bug: "an expired token is valid again after a clock goes back",
    patches: [
      { file: "model/permissions/token.ts", original: "token?.isExpired === true || ", replacement: "" },
    ],
    testFile: "./sim/fleet/credential-expiry.test.ts",
    testName: "stays expired when all clocks go back",
  },
  {
    bug: "a token that expired while the fleet was off is valid on a machine that boots in 1970",
    patches: [
      { file: "node/fleet/trust/access.ts", original: "nowMs >= grant.sinceMs", replacement: "true" },
    ],
    testFile: "./sim/fleet/credential-expiry.test.ts",
    testName: "while the fleet was off",
  },
  {
    bug: "only the creator of an invite knows that it has expired",
    patches: [{ file: "node/fleet/trust/invites.ts", original: "if (!once)", replacement: "if (false)" }],
    testFile: "./sim/fleet/credential-expiry.test.ts",
    testName: "stays expired when all clocks go back",
  },
  {
    bug: "a new role prolongs a token from a clock that was ahead",
    patches: [
      { file: "node/fleet/trust/access.ts", original: "Math.max(nowMs, earliestMs)", replacement: "nowMs" },
    ],
    testFile: "./sim/fleet/credential-expiry.test.ts",
    testName: "ends after its lifetime",
  },
  {
    bug: "an invite from a clock that was ahead outlives its creator by a year",
    patches: [
      {
        file: "node/fleet/trust/invites.ts",
        original: "madeAtMs <= clock.wallMs() + clockErrorMs",
        replacement: "true",
      },
    ],
    testFile: "./sim/fleet/credential-expiry.test.ts",
    testName: "an invite from the future",
  },
  {
    bug: "a dropped invite is valid again after a clock goes back",
    patches: [
      {
        file: "node/fleet/trust/invites.ts",
        original: "await inviteStore.mayBeDropped(invite)",
        replacement: "false",
      },
    ],
    testFile: "./sim/fleet/credential-expiry.test.ts",
    testName: "a dropped invite stays refused",
  },
  {
    bug: "a restore makes an expired token valid",
    patches: [
      {
        file: "node/fleet/trust/access.ts",
        original:
          'withMark(this.#entryWith(name, { ...given, token: ended }, above), "expired", ended, above)',
        replacement: "this.#entryWith(name, { ...given, token: { sha256: token.sha256 } }, above)",
      },
    ],
    testFile: "./sim/fleet/credential-expiry.test.ts",
    testName: "keeps its expired tokens expired",
  },
  {
    bug: "the access record keeps every name",
    patches: [{ file: "node/fleet/trust/access.ts", original: "await this.#compact();", replacement: "" }],
    testFile: "./sim/fleet/credential-expiry.test.ts",
    testName: "old names are dropped",
  },
  {
    bug: "a stale machine's change of a grant outlasts the dropped revocation",
    patches: [
      {
        file: "node/fleet/trust/access.ts",
        original: "before === undefined || newToken !== undefined",
        replacement: "true",
      },
    ],
    testFile: "./sim/fleet/credential-expiry.test.ts",
    testName: "old names are dropped",
  },
  {
    bug: "a horizon drops a revocation and keeps the grant that it cancels",
    patches: [
      {
        file: "core/directory/kinds/access-horizon.ts",
        original: " && inEffect.every(({ count }) => count <= upTo)",
        replacement: "",
      },
    ],
    testFile: "./src/core/directory/kinds/access-horizon.test.ts",
    testName: "the concurrent grant that it cancels",
  },
  {
    bug: "a stale machine's horizon brings a revoked grant back",
    patches: [
      { file: "core/directory/kinds/access.ts", original: "rules.every(", replacement: "rules.some(" },
    ],
    testFile: "./src/core/directory/kinds/access-horizon.test.ts",
    testName: "two horizons merge",
  },
  {
    bug: "a login link outlives its lifetime after a clock goes back",
    patches: [
      {
        file: "addons/ui/server/authentication.ts",
        original: "performance.now() - made.monotonicMs",
        replacement: "0",
      },
    ],
    testFile: "./src/addons/ui/server/page-server.test.ts",
    testName: "the wall clock has gone back",
  },
  {
    bug: "the certificate of a failed handshake counts as a member",
    patches: [{ file: "adapters/transports/tls/acceptor.ts", original: "if (isComplete) ", replacement: "" }],
    testFile: "./test/contract/transport-keys.test.ts",
    testName: "gets no session",
  },
];

import { expect, test } from "bun:test";
import { formatConnectivityProblems, formatPacketLoss } from "./connectivity.ts";

interface Silence {
  readonly of: number;
  readonly isHeard?: true;
  readonly port?: number;
}

/**
 * Returns the report of node `number`: which peers do not respond, and whether their packets still arrive.
 */
function reported(number: number, ...silences: readonly Silence[]) {
  const silent = silences.map(({ of, isHeard = false, port = 7_441 }) => {
    return { node: `${of}`, nodeName: `n${of}`, address: `10.0.0.${of}`, port, isHeard };
  });
  return { node: `${number}`, nodeName: `n${number}`, silent, problems: [] };
}

test("a node whose firewall blocks inbound packets is named once, with the port", () => {
  const ways = formatConnectivityProblems([
    reported(1, { of: 3, isHeard: true }),
    reported(2, { of: 3, isHeard: true }),
    reported(3, { of: 1 }, { of: 2 }),
  ]);
  expect(ways).toEqual([
    "no route to n3 from n1, n2: its UDP port 7441 is blocked for inbound packets. Open that port on n3 (10.0.0.3); run muster doctor there to find the rule",
  ]);
});

test("both nodes are suspected when neither receives the other's packets", () => {
  const advice = "Open UDP port 7441 on both sides, and in any firewall between them";
  expect(formatConnectivityProblems([reported(1, { of: 2 })])).toEqual([
    `no route to n2 from n1: no reply. ${advice}`,
  ]);
  expect(
    formatConnectivityProblems([
      reported(1, { of: 2 }),
      reported(2, { of: 1 }, { of: 3 }, { of: 4 }),
      reported(3, { of: 2 }),
    ]),
  ).toEqual([`no route to n2 from n1, n3, n4: no reply. ${advice}`]);
  const encrypted = [reported(1, { of: 2, port: 51_821 }), reported(2, { of: 1, port: 51_820 })];
  expect(formatConnectivityProblems(encrypted)).toEqual([
    expect.stringContaining("Open UDP port 51820 and 51821 on both sides"),
  ]);
});

test("a node that is not in the overlay network is left to report its own problem", () => {
  const other = { ...reported(2), problems: ["another program has UDP port 7441 of this machine"] };
  expect(formatConnectivityProblems([reported(1, { of: 2 }), other])).toEqual([]);
});

test("a long list of nodes is truncated, and a healthy fleet produces no lines", () => {
  const many = Array.from({ length: 9 }, (_, index) => reported(index + 1, { of: 10, isHeard: true }));
  expect(formatConnectivityProblems(many)).toEqual([
    expect.stringMatching(/^no route to n10 from n1, n2, n3, n4, n5 and 4 more: /),
  ]);
  expect(formatConnectivityProblems([reported(1), { node: "2", nodeName: "n2", problems: [] }])).toEqual([]);
});

test("a broken path through NAT is reported once, with the port of the reachable side", () => {
  const silent = [{ node: "2", nodeName: "n2", address: "", port: 51_821, isHeard: false }];
  expect(
    formatConnectivityProblems([
      { ...reported(1), silent },
      { ...reported(2, { of: 1, port: 51_820 }), paths: [] },
    ]),
  ).toEqual([
    "no route to n1 from n2: no reply. A path through NAT needs WireGuard on both machines, and an open UDP port 51820 on n1 (10.0.0.1)",
  ]);
});

test("a machine whose links lose packets is named once, even if it does not respond itself", () => {
  const lossy = (nodeName: string, percent: number) => ({
    nodeName,
    lossyLinks: [{ node: "1", nodeName: "n1", percent, isAvoided: true }],
  });
  expect(formatPacketLoss([lossy("n2", 30), lossy("n3", 40), { nodeName: "n4" }])).toEqual([
    "packet loss between n1 and n2, n3: 35% of recent pings got no reply; connections avoid this path where another replica is ready",
  ]);
});

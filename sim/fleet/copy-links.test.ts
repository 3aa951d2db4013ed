/** The test connections for replicated volumes, which `muster net` and `muster doctor` request. */
import { expect, test } from "bun:test";
import { formatBlockedCopyLinks } from "../../src/format/connectivity.ts";
import { defined } from "../../src/model/assert.ts";
import { causeText } from "../../src/model/causes/cause.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { farLink, World } from "../world/world.ts";

test("links are tested in both directions, and only failed connections are reported", async () => {
  const world = new World({
    ...{ seed: 1, nodes: 3, link: farLink(1), runtimeFailures: 0, log: logDefaults },
    doubles: {
      prober: (_prober, { name }) => ({
        probe: async () => ({
          isHealthy: false,
          detail: name === "n2" ? causeText("probe-aborted") : causeText("connection-refused"),
        }),
      }),
    },
  });
  await world.boot();
  await world.run(10_000);
  const links =
    (await world.settle(defined(world.node(1).agent, "an agent").network.copyLinks(), 10_000)) ?? [];
  await world.close();
  expect(links.map(({ from, to }) => `${from} ${to}`).toSorted()).toEqual([
    "n1 n2",
    "n1 n3",
    "n2 n1",
    "n3 n1",
  ]);
  expect(formatBlockedCopyLinks(links)).toEqual([
    "n1 cannot receive volume copies from n2: TCP ports 10809 to 11808 are blocked",
  ]);
});

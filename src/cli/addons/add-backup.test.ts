/** Tests the retention rules that `muster add backup` passes to this release and to 0.4.0. */
import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { policyOf } from "../../addons/backup/retention.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { mainContainer } from "../../model/deployment/template.ts";
import { parseLaunchCommand } from "./launch-command.ts";

const node = await createMemoryNode();
afterAll(() => node.close());

test.each([
  ["keep=all", { keep: Infinity }, Infinity],
  ["keep-weekly=4", { keep: 7, weekly: 4 }, Infinity],
  ["keep=2 keep-daily=9", { keep: 2, daily: 9 }, Infinity],
  ["keep=2", { keep: 2, daily: 0 }, 2],
])("with %s, the add-on gets %j, and 0.4.0 keeps %d backups", async (words, policy, earlierKeep) => {
  const client = new MusterClient(node.socketPath);
  const name = `rules-${Bun.hash.crc32(words)}`;
  // The second command reads the parameters from the installed spec.
  for (const more of [words, "within=6s"])
    expect(await node.muster(`add backup -n rules --name ${name} --no-wait ${more}`)).toMatchObject({
      code: 0,
    });
  const { command = [] } = mainContainer((await client.inspect({ namespace: "rules", name })).spec.template);
  expect(policyOf(parseLaunchCommand(command)?.given ?? {})).toMatchObject(policy);
  // 0.4.0 reads the last value of a name, and converts it with Number.
  expect(Number(command.findLast((word) => word.startsWith("keep="))?.slice(5))).toBe(earlierKeep);
});

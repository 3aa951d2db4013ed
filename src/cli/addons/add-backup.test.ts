/** Tests the retention rules that `muster add backup` passes to the add-on. */
import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { backup } from "../../addons/backup/backup.ts";
import { policyOf } from "../../addons/backup/retention.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { mainContainer, singleContainer } from "../../model/deployment/template.ts";
import { buildAddonDeclaration } from "./declaration.ts";
import { defaultsOf, parseLaunchCommand } from "./launch-command.ts";

const node = await createMemoryNode();
afterAll(() => node.close());

test.each([
  ["keep=all", { keep: Infinity }],
  ["keep-weekly=4", { keep: 7, weekly: 4 }],
  ["keep=2 keep-daily=9", { keep: 2, daily: 9 }],
  ["keep=2", { keep: 2, daily: 0 }],
])("with %s, the add-on gets %j", async (words, policy) => {
  const client = new MusterClient(node.socketPath);
  const name = `rules-${Bun.hash.crc32(words)}`;
  // The second command reads the parameters from the installed spec.
  for (const more of [words, "within=6s"])
    expect(await node.muster(`add backup -n rules --name ${name} --no-wait ${more}`)).toMatchObject({
      code: 0,
    });
  const { command = [] } = mainContainer((await client.inspect({ namespace: "rules", name })).spec.template);
  expect(policyOf({ ...defaultsOf(backup), ...parseLaunchCommand(command)?.given })).toMatchObject(policy);
  expect(command.filter((word) => word.startsWith("keep=")).length).toBeLessThan(2);
});

test("in a stored command with keep twice, the first value counts, also after the next muster add", () => {
  const self = { namespace: "rules", name: "stored" };
  const command = ["internal-program", "backup", "rules/stored", "keep-weekly=4", "keep=3", "keep=Infinity"];
  expect(policyOf(parseLaunchCommand(command)?.given ?? {})).toMatchObject({ keep: 3, weekly: 4 });
  const before = { ...self, replicas: 1, template: singleContainer({ image: "muster", command }) };
  const { declarations } = buildAddonDeclaration(backup, self, {}, before);
  expect(declarations.map(({ spec }) => mainContainer(spec.template).command)).toEqual([
    command.slice(0, -1),
  ]);
});

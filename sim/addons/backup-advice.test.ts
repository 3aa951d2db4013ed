/** Runs the names and commands that Muster prints for the backups of a deployment with two replicas. */
import { expect, test } from "bun:test";
import { MemoryVolumes } from "../../src/adapters/volumes/memory-volumes.ts";
import { defined } from "../../src/model/assert.ts";
import { InProcess } from "../backups/in-process.ts";
import { MemoryRestic } from "../backups/memory-restic.ts";
import { Site } from "../backups/site.ts";

const manifest = "{name: db, image: web, replicas: 2, mounts: [{volume: d, target: /d, perReplica: true}]}";

test("each printed name and advised command applies to its own replica alone", async () => {
  const site = new Site("main", 1, 1, new MemoryRestic(), () => {});
  using process = new InProcess([site.world]);
  await using stack = new AsyncDisposableStack();
  stack.defer(() => site.close());
  await site.boot(process);
  async function run(words: string, code = 0, input?: string): Promise<string> {
    const result = await site.muster(words, input);
    expect(result, words).toMatchObject({ code });
    return result.out + result.errors;
  }
  const advice = (text: string, pattern: RegExp): string => defined(pattern.exec(text)?.[1], text);
  const fill = (text: string) => Promise.all(site.mounted().map((one) => one.write("file", text)));
  await run("apply -f - --wait", 0, manifest);
  await fill("old");
  await run("add backup repository=rest:http://vault/ password=-", 0, "password");
  await run("volume backup");

  const rows = (await run("volume ls --backups")).trim().split("\n").slice(1);
  const ids = new Map(rows.map((row) => row.split(/ +/, 2) as [string, string]));
  expect(ids.size).toBe(2);
  expect(await run(`volume restore db --backup ${ids.get("shop/db/1")}`, 2)).toContain("name one replica");
  for (const name of ids.keys()) await run(`volume restore ${name} --backup latest`);
  await run(`volume restore db --backup ${ids.get("shop/db/0")}`);

  const node = site.world.node(1);
  const loseDisk = async (): Promise<string> => {
    site.world.powerOff(node);
    await site.world.startAgent(Object.assign(node, { volumes: new MemoryVolumes() }));
    await process.run(20_000);
    return run("ps");
  };
  await run(`${advice(await loseDisk(), /muster (volume restore [^,]+)/)} --forget-lost`);
  await run(`${advice(await loseDisk(), /muster (volume forget \S+ n1)/)} --yes`);
  await process.until(() => site.mounted().length === 2, 60_000);
  await fill("new");
  const confirm = /muster (volume backup \S+ --force)/;
  const command = advice(await run("volume backup"), confirm);
  expect(await run("volume restore db/0 --backup latest", 1)).toContain(command);
  await run(command);
  expect(advice(await run("volume backup"), confirm)).toBe("volume backup shop/db/1 --force");
});

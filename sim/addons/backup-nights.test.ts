/** Ninety nights of backups, between which users change their fleets. `TRACE=1` prints each command. */
import { expect, test } from "bun:test";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { seeds } from "../../test/rounds.ts";
import { habits, upgrade } from "../backups/habits.ts";
import { InProcess } from "../backups/in-process.ts";
import { contentOf, Ledger } from "../backups/ledger.ts";
import { MemoryRestic } from "../backups/memory-restic.ts";
import { Shop } from "../backups/shop.ts";
import { Site } from "../backups/site.ts";

const nightsMax = 90;
const dayMs = 86_400_000;
const log = (line: string): void => void (process.env["TRACE"] && console.log(line));

const lacksBackup = (shop: Shop, since: number): readonly string[] =>
  shop.site.mounted().flatMap(({ volume, read }) => {
    const isIt = ({ fleet, content }: Ledger["saved"][number]) =>
      fleet === shop.site.name && content === contentOf(read());
    return shop.ledger.saved.slice(since).some(isIt) ? [] : volume;
  });

/** A volume that got no backup in the night must not be listed as `ok`. */
async function checkStatus(shop: Shop, since: number): Promise<void> {
  const lacking = lacksBackup(shop, since);
  if (lacking.length === 0) return;
  const { out } = await shop.site.muster("volume ls --json");
  const states = [...out.matchAll(/"backup": \{[^{}]*?"state": "([\w-]+)"/g)].map(([, state]) => state);
  if (states.every((state) => state === "ok" || state === "none"))
    shop.ledger.faults.push(`${shop.site.name}: ${lacking.join()} got no backup, and no problem is listed`);
  // The repository may have only the other fleet's backups of a name, and then the add-on asks.
  if (states.includes("failed"))
    for (const name of new Set(
      shop.site.mounted().flatMap((one) => (lacking.includes(one.volume) ? one.deployment : [])),
    ))
      await shop.force(name);
}

for (const seed of seeds(1, 8))
  test(`data keeps its last backups, and restores return what was asked for, in seed ${seed}`, async () => {
    const [restic, rng] = [new MemoryRestic(), createRng(seed)];
    const ledger = new Ledger(restic, (fleet) => (fleet === "main" ? 2 : 1));
    const sites = [new Site("main", seed, 3, restic, log), new Site("staging", seed + 1e6, 1, restic, log)];
    using process = new InProcess(sites.map(({ world }) => world));
    await using stack = new AsyncDisposableStack();
    const shops: Shop[] = [];
    for (const site of sites) {
      stack.defer(() => site.close());
      await site.boot(process);
      const shop = new Shop(site, ledger, process, site.name === "main" ? "keep=2" : "keep=1");
      shops.push(shop);
      for (const step of [() => shop.apply(), () => shop.applyManifest(shop.app), () => shop.addBackups()])
        expect(await step()).toMatchObject({ code: 0 });
      await process.run(20_000);
      if (site.name === "main") await upgrade(shop, restic);
    }
    const [main, staging] = [defined(shops[0], "main"), defined(shops[1], "staging")];
    await staging.force("db");
    expect(await staging.restore("restore app", "app", "latest")).toBe(true);

    let nights = 0;
    const night = async (): Promise<void> => {
      log(`--- night ${++nights}`);
      for (const shop of shops) await shop.work();
      const since = ledger.saved.length;
      process.skip(dayMs);
      await process.until(() => shops.every((shop) => lacksBackup(shop, since).length === 0), 90_000);
      await process.run(3_000);
      for (const shop of shops) await checkStatus(shop, since);
      for (const shop of shops) await shop.work();
      expect([...ledger.faults, ...sites.flatMap(({ world }) => world.failures)]).toEqual([]);
    };
    for (let count = 0; count < 2; count++) await night();
    await main.restore("restore app", "app", "latest");
    const isOver = (): boolean => nights >= nightsMax;
    // Every habit has its turn before any has a second one.
    for (let waiting: string[] = []; !isOver(); await night()) {
      if (waiting.length === 0) waiting = Object.keys(habits);
      const [name = ""] = waiting.splice(rng.int(waiting.length), 1);
      log(`--- ${name}`);
      await habits[name]?.({ shop: main, restic, rng, night });
      if (rng.int(8) === 0) await staging.restore("restore app", "app", "latest");
    }

    // Retention still deletes, and all data gets backups again.
    await main.apply();
    for (const name of [main.release.service, main.app]) await main.force(name);
    const since = ledger.saved.length;
    for (let count = 0; count < 4; count++) await night();
    const recent = ledger.saved
      .slice(since)
      .filter((one) => ledger.kept.includes(one) && one.fleet === "main");
    // A replicated volume with files gets backups while it is declared, even if no service mounts it.
    const isDeclared = main.release.copies === "volume" && recent.some(({ volume }) => volume === "uploads");
    const volumes = ["data", "state", ...(main.release.hasUploads || isDeclared ? ["uploads"] : [])];
    expect(recent.map(({ volume }) => volume).toSorted()).toEqual(volumes.flatMap((one) => [one, one]));
  });

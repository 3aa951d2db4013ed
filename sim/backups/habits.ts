/** The actions of users between two nights. A refusal is a valid result, as long as the data is safe. */
import { MemoryVolumes } from "../../src/adapters/volumes/memory-volumes.ts";
import type { Rng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { memoryLabels } from "../../src/model/storage/testing/memory-directory.ts";
import { contentOf, dataOf } from "./ledger.ts";
import type { MemoryRestic } from "./memory-restic.ts";
import type { Shop } from "./shop.ts";

export interface Day {
  readonly shop: Shop;
  readonly restic: MemoryRestic;
  readonly rng: Rng;
  /** Lets one night pass, with its backups. */
  readonly night: () => Promise<void>;
}

const pick = <T>(rng: Rng, all: readonly T[]): T => defined(all[rng.int(all.length)], "a choice");
const anyDeployment = ({ shop, rng }: Day): string => pick(rng, [shop.release.service, shop.app]);

/** Users notice new data after some nights, or never. Then they restore, or keep the new data. */
async function afterLoss(day: Day, deployment: string, earlier: string | undefined): Promise<void> {
  const { shop, rng, night } = day;
  for (let nights = rng.int(4); nights > 0; nights--) await night();
  await shop.work();
  if (await shop.restore(`restore ${deployment}`, deployment, "latest")) return;
  const id = shop.ledger.complete.find(({ time }) => time === earlier)?.id.slice(0, 8);
  if (id !== undefined && rng.int(2) === 0) await shop.restore(`restore ${deployment}`, deployment, id);
  else await shop.force(deployment);
}

/** Returns the time of the deployment's newest backup, which a new tag does not change. */
function lastBackupOf({ shop }: Day, deployment: string): string | undefined {
  const [id = "none"] = shop.backupsOf(deployment, true);
  return shop.ledger.complete.find((one) => one.id.startsWith(id))?.time;
}

async function recreate(day: Day, removesVolumes: boolean): Promise<void> {
  const { shop } = day;
  const name = anyDeployment(day);
  const [earlier, volumes] = [lastBackupOf(day, name), shop.volumesOf(name)];
  await shop.site.muster(`delete ${name} --yes --wait`);
  for (const { volume, node } of removesVolumes ? volumes : [])
    for (const text of [`volume:${volume}`, `${name}/${volume}`])
      await shop.site.muster(`volume rm ${text} --yes`, undefined, node);
  await (name === shop.app ? shop.applyManifest(name) : shop.apply());
  await afterLoss(day, name, earlier);
}

async function loseDisk(day: Day): Promise<void> {
  const { shop, rng, night } = day;
  const { site, process, ledger, app } = shop;
  const node = shop.volumesOf(app)[0]?.node;
  if (node === undefined) return;
  const users = [...new Set(site.mounted().flatMap((one) => (one.node === node ? one.deployment : [])))];
  const before = new Set(site.mounted().map((one) => dataOf(contentOf(one.read()))));
  const [disk, earlier] = [node.volumes, lastBackupOf(day, app)];
  const reboot = async (volumes: MemoryVolumes): Promise<void> => {
    site.world.powerOff(node);
    await site.world.startAgent(Object.assign(node, { volumes }));
    await process.run(30_000);
  };
  await reboot(new MemoryVolumes());
  await night();
  for (const { deployment, read } of site.mounted())
    if (!before.has(dataOf(contentOf(read())))) ledger.faults.push(`${deployment} started without its disk`);
  if (rng.int(3) === 0) return reboot(disk);
  for (const name of users.filter((one) => shop.volumesOf(one).length === 0)) {
    if (rng.int(3) > 0 && (await shop.restore(`restore ${name} --forget-lost`, name, "latest"))) continue;
    await site.muster(`volume forget ${name} ${node.name} --yes`);
    await process.until(() => shop.volumesOf(name).length > 0, 60_000);
    if (name === app) await afterLoss(day, name, earlier);
  }
}

async function loseMachine({ shop, rng }: Day): Promise<void> {
  const { site, process } = shop;
  const node = pick(rng, site.world.live);
  const users = new Set(site.mounted().flatMap((one) => (one.node === node ? one.deployment : [])));
  site.world.destroy(node);
  await site.world.startAgent(Object.assign(site.world.addNode(), { keys: node.keys }));
  await process.run(90_000);
  for (const name of users)
    if (shop.volumesOf(name).length === 0)
      await shop.restore(`restore ${name} --forget-lost`, name, "latest");
  await site.muster(`node forget ${node.name} --yes`);
  await process.run(30_000);
}

async function emptyVolume(day: Day): Promise<void> {
  const { shop, night } = day;
  const earlier = lastBackupOf(day, shop.app);
  if (earlier === undefined) return;
  shop.initializes = false;
  const [volume] = shop.volumesOf(shop.app);
  const files = volume?.read() ?? [];
  for (const [file] of files) await volume?.write(file, "");
  for (let nights = 0; nights < 3; nights++) await night();
  for (const [file, text] of files) await shop.volumesOf(shop.app)[0]?.write(file, text);
  shop.initializes = true;
}

/** The oldest backup downloads slowly, while new backups would expire it. */
async function restoreDuringBackups(day: Day): Promise<void> {
  const { shop, restic } = day;
  const id = shop.backupsOf(shop.app, true).at(-1);
  if (id === undefined) return;
  restic.downloadMs = 60_000;
  const backUp = async (): Promise<void> => {
    for (let count = 0; count < 2; count++) await shop.site.start(`volume backup ${shop.app}`);
  };
  restic.onDownload = () => void backUp();
  const isRestored = await shop.restore(`restore ${shop.app}`, shop.app, id);
  [restic.downloadMs, restic.onDownload] = [0, () => {}];
  if (!isRestored) shop.ledger.faults.push(`the restore of ${id} failed during a backup`);
}

/** Leaves the volumes and the backups without identities, as 0.4.0 does, and one volume empty. Then the agents start. */
export async function upgrade(shop: Shop, restic: MemoryRestic): Promise<void> {
  const { world } = shop.site;
  await shop.work();
  await shop.site.muster("volume backup");
  const isOld = (tag: string): boolean => /^(muster|complete|(add-on|lineage|node|shared)=.*)$/.test(tag);
  restic.snapshots = restic.snapshots.map((one) => ({
    ...one,
    tags: [...one.tags.filter(isOld), "bytes=99999"],
  }));
  for (const node of world.live) world.powerOff(node);
  for (const node of world.nodes) {
    node.disk.records.get("node")?.delete("volumes");
    for (const { owner, volume } of await node.volumes.list()) {
      const files = defined(node.volumes.files(owner.deployment, volume), volume);
      memoryLabels.delete(files);
      if (owner.name === shop.app) files.clear();
    }
  }
  await world.boot();
  await shop.process.run(30_000);
}

const rename = ({ shop }: Day) => shop.apply({ service: shop.release.service === "db" ? "store" : "db" });
const convert = ({ shop, rng }: Day) =>
  shop.apply({
    copies: shop.release.copies === "nowhere" ? pick(rng, ["service", "volume"] as const) : "nowhere",
  });

export const habits: Readonly<Record<string, (day: Day) => Promise<unknown>>> = {
  "rename the service": rename,
  async "rename the deployment"(day) {
    const { shop } = day;
    const [id] = shop.backupsOf(shop.app, true);
    await shop.site.muster(`delete ${shop.app} --yes --wait`);
    shop.app = shop.app === "app" ? "api" : "app";
    await shop.applyManifest(shop.app);
    if (id === undefined || (await shop.restore(`restore ${shop.app}`, shop.app, id))) return;
    // As the error advises, if the name's earlier data was on a lost disk.
    await shop.restore(`restore ${shop.app} --forget-lost`, shop.app, id);
  },
  "delete and apply": (day) => recreate(day, false),
  "delete with volumes and apply": (day) => recreate(day, true),
  "change the mounts": ({ shop }) => shop.apply({ hasUploads: !shop.release.hasUploads }),
  convert,
  async undo(day) {
    const { shop, night } = day;
    await rename(day);
    if (day.rng.int(2) === 0) await convert(day);
    await shop.site.muster("rollout undo --application shop --wait --timeout 90s");
    await night();
    await shop.apply();
  },
  move: (day) =>
    day.shop.site.muster(
      `volume move ${anyDeployment(day)} --to ${pick(day.rng, day.shop.site.world.live).name}`,
    ),
  async "reinstall the add-on"({ shop, rng }) {
    await shop.site.muster(pick(rng, ["remove backup --data", "remove backup"]));
    await shop.addBackups();
  },
  async "delete everything"({ shop, night }) {
    await shop.site.muster("delete --all --yes --wait");
    await shop.apply();
    await shop.applyManifest(shop.app);
    await night();
    await shop.addBackups();
  },
  "lose a disk": loseDisk,
  "lose a machine": loseMachine,
  "empty a volume": emptyVolume,
  async "back up by hand"({ shop }) {
    for (let count = 0; count < 3; count++) await shop.site.muster("volume backup");
  },
  async "restore the latest backup"(day) {
    const name = anyDeployment(day);
    await day.shop.restore(`restore ${name}`, name, "latest");
  },
  async "restore a backup by its ID"(day) {
    const name = anyDeployment(day);
    const ids = day.shop.backupsOf(name);
    if (ids.length > 0) await day.shop.restore(`restore ${name}`, name, pick(day.rng, ids));
  },
  "restore during backups": restoreDuringBackups,
  async rehearse({ shop, night }) {
    await shop.applyManifest("side");
    await shop.restore(`clone ${shop.app} side --replace`, "side", "latest");
    await shop.site.muster(`stop ${shop.app}`);
    for (let count = 0; count < 3; count++) await shop.site.muster("volume backup side --force");
    await shop.site.muster(`scale ${shop.app} 1 --wait`);
    await night();
    await shop.site.muster("delete side --yes --wait");
  },
  async "delete the backups of old data"({ shop }) {
    const present = new Set(shop.site.mounted().map((one) => dataOf(contentOf(one.read()))));
    shop.ledger.deleteByHand(
      shop.ledger.complete.filter(
        ({ fleet, volumes }) =>
          fleet === shop.site.name &&
          [...volumes.values()].every((files) => !present.has(dataOf(contentOf(files)))),
      ),
    );
  },
};

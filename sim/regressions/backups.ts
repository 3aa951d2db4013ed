/** Bugs in which retention deleted the last backup of some data, or a restore returned other data. */
import type { Patch } from "./patch.ts";
import type { Regression } from "./regression.ts";

const retention = "addons/backup/retention.ts";
const restorePlan = "addons/backup/restore-plan.ts";
const identities = "node/containers/volume-identities.ts";

const nights = (bug: string, ...patches: readonly Patch[]): Regression => ({
  bug,
  patches,
  testFile: "./sim/addons/backup-nights.test.ts",
  testName: "data keeps its last backups",
});

export const backups: readonly Regression[] = [
  nights("retention counts the backups of a name, whatever their data", {
    file: retention,
    original: "identity: backup.identities?.[volume] }",
    replacement: 'identity: "adopted-" }',
  }),
  nights("retention ignores a volume that the new backup lacks", {
    file: retention,
    original: "all.some((one) => added.has(one)) ? keptBy(policy, all, nowMs) : all",
    replacement: "all.some((one) => added.has(one)) ? keptBy(policy, all, nowMs) : all.slice(0, 1)",
  }),
  nights("backups of an emptied volume displace the last one with files", {
    file: retention,
    original: "(isEmpty(part) ? [] : part.backup)",
    replacement: "part.backup",
  }),
  nights("new data counts the backups without an identity as its own", {
    file: retention,
    original: "identity !== undefined || isAdopted(next.identity)",
    replacement: "true",
  }),
  nights("a volume that is empty at the upgrade is adopted", {
    file: identities,
    original: "{ identity: newIdentity(entropy, { isAdopted: found.hasFiles }), keys: [key] }",
    replacement: "{ identity: newIdentity(entropy, { isAdopted: true }), keys: [key] }",
  }),
  nights("retention deletes a backup during its download", {
    file: "addons/backup/downloads.ts",
    original: "const { operations } = await client.snapshots.list({});",
    replacement: "if (namespace) return false; const { operations } = await client.snapshots.list({});",
  }),
  nights("a replica starts empty without the disk of its volume", {
    file: identities,
    original: 'if (found === undefined) return "absent";',
    replacement: "if (found === undefined) return undefined;",
  }),
  nights("the latest backup is one of new data that no user has confirmed", {
    file: restorePlan,
    original: "earlier.length > 0 && backup.isConfirmed !== true",
    replacement: "false",
  }),
  nights(
    "a clone shares the identity and the count of its source",
    {
      file: "cli/volumes/backups/clone.ts",
      original: "Object.fromEntries(backup.volumes.map((volume) => [volume, newIdentity()]))",
      replacement: "backup.identities",
    },
    { file: retention, original: "isHere || usage.forks.includes(identity)", replacement: "false" },
  ),
  nights("the data of a deleted backup add-on has no problem", {
    file: "model/storage/ended-backups.ts",
    original: "return versionOf(publicStatusKey) >",
    replacement: "return 0 >",
  }),
];

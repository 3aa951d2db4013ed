/** Finds the backup add-ons that were deleted without `muster remove`, by the stores that they leave behind. */
import * as v from "valibot";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { configStoreName } from "../../model/storage/config.ts";
import { backupArgumentsKey, expectsBackups } from "../../model/storage/ended-backups.ts";
import { formatData } from "../../model/storage/snapshot.ts";
import { storeName, type EndedBackups, type StoreKey, type StoreView } from "../../model/storage/store.ts";
import type { MusterClient } from "../muster-client.ts";
import { backupStatusKey, parseBackupStatus } from "./backup-status.ts";

type Client = Pick<MusterClient, "stores">;

const argumentsSchema = v.pipe(v.string(), v.parseJson(), v.array(v.string()));

/** Returns false for the stores that certainly have no status, so that those cost no request. */
export function mayHaveStatus({ name, keys }: StoreView): boolean {
  return name !== configStoreName && keys !== 0;
}

/** Reads the store of a deleted deployment. Rejects if the store does not respond. */
export async function readEndedBackups(
  client: Client,
  { namespace, name }: StoreKey,
): Promise<EndedBackups | undefined> {
  const addOn = { namespace, name };
  const { values } = await client.stores.values(addOn, { prefix: "muster.", stale: true });
  if (!expectsBackups(values)) return undefined;
  const read = (key: string) => client.stores.get(addOn, key, { stale: true });
  const status = parseBackupStatus((await read(backupStatusKey))?.bytes);
  if (status === undefined) return undefined;
  const stored = await read(backupArgumentsKey).catch(ignoreRefusal);
  const words = v.safeParse(argumentsSchema, new TextDecoder().decode(stored?.bytes));
  return {
    addOn,
    data: status.data.map(({ of }) => formatData(of)),
    hasRepository: status.hasRepository,
    ...omitUndefined({ arguments: words.success ? words.output : undefined }),
  };
}

/** `deployments` must cover the namespaces of `stores`. Skips the stores that do not respond. */
export async function findEndedBackups(
  client: Client,
  stores: readonly StoreView[],
  deployments: readonly ListedDeployment[],
): Promise<readonly EndedBackups[]> {
  const programs = new Set(
    deployments.filter((one) => !isKnown(one) || one.spec.template.api !== undefined).map(storeName),
  );
  const orphans = stores.filter(
    (store) => mayHaveStatus(store) && store.freshness !== undefined && !programs.has(storeName(store)),
  );
  const found = await Promise.all(orphans.map((one) => readEndedBackups(client, one).catch(ignoreRefusal)));
  return found.flatMap((one) => one ?? []);
}

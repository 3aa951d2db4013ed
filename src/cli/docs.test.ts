/** Checks that the tables of the reference manual match the code: no row is missing and none is obsolete. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { historyMax, requestsMax } from "../core/cohort/state.ts";
import { tombstoneRequestsMax } from "../model/cohort/cohort-record.ts";
import { waitingRequestsMax } from "../core/cohort/machine.ts";
import { versionLengthMax, versionsMax } from "../core/cohort/versions/versions.ts";
import { promisesMax } from "../core/placement/promise-table.ts";
import { accessNamesMax, grantNamespacesMax, usersMax } from "../model/permissions/access.ts";
import { adviceCommands } from "../model/problems/advice-text.ts";
import { labelsAndTaintsBytesMax } from "../model/fleet/labels-and-taints.ts";
import { dependenciesMax } from "../model/deployment/start-order.ts";
import { constraintsMax } from "../model/scheduling/constraints.ts";
import { problemCodes } from "../model/problems/problem.ts";
import { aliasesMax, callersMax, entryPortsMax } from "../model/network/reach.ts";
import { secretBytesMax } from "../model/container/secret-file.ts";
import { replicasMax } from "../model/deployment/spec.ts";
import * as stores from "../model/storage/store.ts";
import { pidsDefault, userIdMax } from "../model/deployment/template.ts";
import { inviteTtlMsMax } from "../node/identity/invite.ts";
import { bodyBytesMax } from "../server/requests/request-schemas.ts";
import { endpoints } from "../server/routes.ts";
import { backupBytesMax } from "../backup/backup-file.ts";
import { settingNames, variableOf } from "./machine/agent/up-config.ts";
import { commands } from "./program.ts";
import { filledLengthMax } from "../manifest/compose/files/variables.ts";
import { embeddedBytesMax } from "../manifest/compose/volumes/embedded-files.ts";
import { contentLengthMax, pathLengthMax, pidsMax } from "../manifest/values/container.ts";
import * as fields from "../manifest/values/fields.ts";
import { logBytesMin, memoryBytesMin } from "../manifest/values/quantity.ts";
import { sourceLengthMax } from "../manifest/yaml/documents.ts";

/** Returns the rows of all tables on a page, split into cells. The first cell has index 1. */
function rowsOn(page: string): readonly (readonly string[])[] {
  const text = readFileSync(join(import.meta.dir, "../../docs/reference", page), "utf8");
  const rows = text.split("\n").filter((line) => line.startsWith("|"));
  return rows.map((line) =>
    line
      .replaceAll("\\|", "/")
      .split("|")
      .map((cell) => cell.trim()),
  );
}

/** Returns the code spans in one column of all tables on a page. */
function namesOn(page: string, column = 1): readonly string[] {
  const cells = rowsOn(page).map((row) => row[column] ?? "");
  return cells.flatMap((cell) => [...cell.matchAll(/`([^`]+)`/g)].map((match) => match[1] ?? ""));
}

const sorted = (names: Iterable<string>): readonly string[] => [...new Set(names)].toSorted();

test("the CLI reference lists exactly the existing commands", () => {
  const named = namesOn("cli.md").flatMap((text) => /^muster (\S+)/.exec(text)?.[1] ?? []);
  expect(sorted(named)).toEqual(sorted(commands.map(({ name }) => name)));
});

test("the settings reference lists every agent setting and its variable", () => {
  expect(sorted(namesOn("settings.md", 2))).toEqual(sorted(settingNames));
  expect(sorted(namesOn("settings.md", 3))).toEqual(sorted(settingNames.map(variableOf)));
});

test("the API reference lists every endpoint", () => {
  const named = namesOn("api.md").flatMap((text) => /^(?:GET|PUT|POST|DELETE) [^?\s]+/.exec(text) ?? []);
  const served = endpoints.map(({ method, path }) => {
    const written = path.replace(/:(\w+)/g, (_, part: string) => part.toUpperCase());
    return `${method} ${written}`;
  });
  expect(sorted(named)).toEqual(sorted(served));
});

test("the API reference lists every kind of hint and its command", () => {
  const page = readFileSync(join(import.meta.dir, "../../docs/reference/api.md"), "utf8");
  const rows = [...page.matchAll(/^\| `([a-z-]+)` \|.*\| `muster ([^`]+)`/gm)];
  expect(Object.fromEntries(rows.map(([, kind, command]) => [kind, command]))).toEqual(adviceCommands);
});

test("the API reference lists every problem code", () => {
  const named = new Set([...namesOn("api.md", 1), ...namesOn("api.md", 3)]);
  expect(problemCodes.filter((code) => !named.has(code))).toEqual([]);
});

test("the limits reference matches the constants in the code", () => {
  const limits = {
    "Replicas per machine": promisesMax,
    "Total size of a machine's labels and taints": labelsAndTaintsBytesMax,
    "Pending writes per deployment": waitingRequestsMax,
    "Lifetime of an invite": inviteTtlMsMax,
    "Users with [access](access.md)": usersMax,
    "User names with a grant or a remembered revocation": accessNamesMax,
    "Namespaces and [patterns](access.md#patterns) per grant": grantNamespacesMax,
    "Size of a backup file": backupBytesMax,
    "Replicas per deployment": replicasMax,
    "Containers per replica": fields.containersMax,
    "Size of a spec as JSON": fields.specBytesMax,
    "Image reference": fields.imageLengthMax,
    Path: pathLengthMax,
    "Any other string, such as a variable's value": fields.textLengthMax,
    "Content of a file": contentLengthMax,
    "Content of a secret file": secretBytesMax,
    "Ports of one alias, or ports and ranges of one caller in `allow`": entryPortsMax,
    "Entries in `aliases`": aliasesMax,
    "Entries in `allow`": callersMax,
    "Entries in `after`": dependenciesMax,
    "Entries in each list of `place`": constraintsMax,
    "Entries in any other list, such as `ports`": fields.listLengthMax,
    "`stopTimeout`": fields.stopTimeoutMsMax,
    "Any duration in a probe or in `update`": fields.durationMsMax,
    "`resources.pids`": pidsMax,
    "Minimum `resources.memory`": memoryBytesMin,
    "`logs.files`": fields.logFilesMax,
    "Minimum `logs.size`": logBytesMin,
    "User or group ID": userIdMax,
    "Size of a YAML or JSON file": sourceLengthMax,
    "Length of a Compose value after interpolation": filledLengthMax,
    "Total size of the files embedded in a service": embeddedBytesMax,
    "Processes and threads of a container, unless `pids` is set": pidsDefault,
    "Events per deployment": historyMax,
    "Versions in `rollout history`": versionsMax,
    "Total size of the versions in `rollout history`": versionLengthMax,
    "Size of a value in a [store](../guides/stores.md)": stores.valueBytesMax,
    "Total size of a store's values": stores.storeBytesMax,
    "Keys per store": stores.storeKeysMax,
    "Length of a key": stores.valueKeyLengthMax,
    "Stores per namespace": stores.storesMax,
    "Writes per second to a store": stores.writesPerSecond,
    "Burst of writes to a store": stores.writeBurstMax,
    "Size of a JSON request body": bodyBytesMax,
    "Idempotency keys retained per deployment": requestsMax,
    "Idempotency keys retained for a namespace's configs and secrets": requestsMax,
    "Idempotency keys retained after a deletion": tombstoneRequestsMax,
  };
  const units = new Map(
    Object.entries({ KiB: 2 ** 10, MiB: 2 ** 20, hour: 3_600_000, day: 86_400_000, days: 86_400_000 }),
  );
  const written = rowsOn("limits.md").map(([, limit, value = ""]) => {
    const [amount, unit = ""] = value.replaceAll(",", "").split(" ");
    return [limit, Number(amount) * (units.get(unit) ?? 1)];
  });
  expect(Object.fromEntries(written)).toMatchObject(limits);
});

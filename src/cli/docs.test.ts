/** Checks that the tables of the reference manual match the code: no row is missing and none is obsolete. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { historyMax, requestsMax } from "../core/cohort/state.ts";
import { waitingRequestsMax } from "../core/cohort/machine.ts";
import { versionLengthMax, versionsMax } from "../core/cohort/versions/versions.ts";
import { promisesMax } from "../core/placement/book.ts";
import { accessNamesMax, grantNamespacesMax, peopleMax } from "../model/rights/access.ts";
import { adviceCommands } from "../model/advice-words.ts";
import { marksBytesMax } from "../model/node-marks.ts";
import { prerequisitesMax } from "../model/order.ts";
import { constraintsMax } from "../model/place.ts";
import { problemCodes } from "../model/problem.ts";
import { aliasesMax, callersMax } from "../model/network/reach.ts";
import { secretBytesMax } from "../model/container/secret-file.ts";
import { replicasMax } from "../model/spec.ts";
import * as stores from "../model/store.ts";
import { pidsDefault, userIdMax } from "../model/template.ts";
import { inviteTtlMsMax } from "../node/identity/invite.ts";
import { bodyBytesMax } from "../server/bodies.ts";
import { endpoints } from "../server/routes.ts";
import { backupBytesMax } from "../backup/backup-file.ts";
import { settingNames, variableOf } from "./machine/up-config.ts";
import { commands } from "./program.ts";
import { filledLengthMax } from "../manifest/compose/files/variables.ts";
import { carriedBytesMax } from "../manifest/compose/volumes/carried-texts.ts";
import { contentLengthMax, pathLengthMax, pidsMax } from "../manifest/container-values.ts";
import * as fields from "../manifest/fields.ts";
import { logBytesMin, memoryBytesMin } from "../manifest/quantity.ts";
import { sourceLengthMax } from "../manifest/yaml-documents.ts";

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
    "replicas on one machine": promisesMax,
    "labels and taints of one machine": marksBytesMax,
    "changes that wait for one deployment": waitingRequestsMax,
    "lifetime of an invite": inviteTtlMsMax,
    "people with [access](access.md)": peopleMax,
    "names that have ever had access": accessNamesMax,
    "namespaces of one grant": grantNamespacesMax,
    "backup file": backupBytesMax,
    "replicas of a deployment": replicasMax,
    "containers of a replica": fields.containersMax,
    "a whole spec, as JSON": fields.specBytesMax,
    "an image reference": fields.imageLengthMax,
    "a path": pathLengthMax,
    "any other text, such as a variable's value": fields.textLengthMax,
    "content of a file": contentLengthMax,
    "content of a secret file": secretBytesMax,
    "entries of `aliases`": aliasesMax,
    "entries of `allow`": callersMax,
    "entries of `after`": prerequisitesMax,
    "entries of each list in `place`": constraintsMax,
    "entries of any other list, such as `ports`": fields.listLengthMax,
    "`stopTimeout`": fields.stopTimeoutMsMax,
    "a time of a probe or of `update`": fields.spanMsMax,
    "`resources.pids`": pidsMax,
    "`resources.memory`, at least": memoryBytesMin,
    "`logs.files`": fields.logFilesMax,
    "`logs.size`, at least": logBytesMin,
    "number of a user or group": userIdMax,
    "a YAML or JSON file": sourceLengthMax,
    "a Compose value with its variables filled in": filledLengthMax,
    "size of all files that travel with a service": carriedBytesMax,
    "processes and threads, unless `pids` says otherwise": pidsDefault,
    "events of a deployment": historyMax,
    "versions in `rollout history`": versionsMax,
    "size of these versions together": versionLengthMax,
    "a value of a [store](../guides/stores.md)": stores.valueBytesMax,
    "all values of a store": stores.storeBytesMax,
    "keys of a store": stores.storeKeysMax,
    "a key of a store": stores.valueKeyLengthMax,
    "stores of a namespace": stores.storesMax,
    "writes to a store in a second": stores.writesPerSecond,
    "writes to a store in a burst": stores.writeBurstMax,
    "JSON body of a request": bodyBytesMax,
    "idempotency keys that a deployment remembers": requestsMax,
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

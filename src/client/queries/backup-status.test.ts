import { expect, test } from "bun:test";
import { valueBytesMax } from "../../model/storage/store.ts";
import { parseBackupStatus, serializeBackupStatus, type DataBackupStatus } from "./backup-status.ts";
import { backupOfData } from "./backup-summaries.ts";

const atMs = Date.parse("2030-01-01");
const identity = "adopted-0123456789abcdef";

function entryOf(replica: number): DataBackupStatus {
  const identities = { data: identity, journal: identity };
  return {
    of: { namespace: "production", name: "message-queue", replica },
    replicas: [replica],
    sharedVolumes: [],
    last: { id: "0123abcd", atMs, beganMs: atMs, bytes: 2 ** 33, volumes: ["data", "journal"], identities },
    overdueAtMs: atMs + 1,
  };
}

test.each([
  [2, 360],
  [200, 120],
])("the status of %d failed backups fits one value, with %d characters of each error", (length, kept) => {
  const failure = { atMs, message: "x".repeat(360), count: 1 };
  const data = Array.from({ length }, (_, replica) => ({ ...entryOf(replica), failure }));
  const bytes = Buffer.from(serializeBackupStatus({ hasRepository: true, data }));
  expect(bytes.length).toBeLessThanOrEqual(valueBytesMax);
  expect(parseBackupStatus(bytes)?.data).toEqual(
    data.map((one) => ({ ...one, failure: { ...failure, message: "x".repeat(kept) } })),
  );
});

test("a volume with other data than in the last backup shows neither that backup nor its check", () => {
  const entry = entryOf(0);
  const status = { hasRepository: true, data: [entry], check: { atMs } };
  const installed = [{ addOn: { namespace: "production", name: "backup" }, status }];
  const summaryOf = (present?: string) =>
    backupOfData(installed, { ...entry.of, volume: "data", identity: present }, atMs);
  for (const present of [identity, undefined])
    expect(summaryOf(present)).toEqual({ state: "ok", atMs, checkedAtMs: atMs, isOffSite: true });
  expect(summaryOf("fedcba9876543210")).toEqual({ state: "pending", isOffSite: true });
});

/** The messages of restic 0.19 and 0.20 are written from the format strings in its source. */
import { expect, test } from "bun:test";
import { corruptPacksOf, findingsOf, unreadableSnapshotOf } from "./damage.ts";

const id = "0123456789abcdef".repeat(4);
const failed = (stderr: string, exitCode = 1) => ({ exitCode, stdout: "", stderr, idleMs: 0 });
const loadError = "failed to load snapshot 01234567: LoadRaw(<snapshot/0123456789>): invalid data returned";

test.each([
  ["0.18", "01234567", "01234567"],
  ["0.19", `pack ${id}`, id],
])("the error of a prune with restic %s names the corrupt pack", (_, words, pack) => {
  const error = `decrypting blob <data/aabbccdd> from ${words} failed: ciphertext verification failed`;
  expect(corruptPacksOf(error)).toEqual([pack]);
});

test.each([
  ["0.18", `error: ${loadError}`],
  ["0.20", `snapshot error ${id}: ${loadError}\n\nrestic repair snapshots --forget ${id}`],
])("a check with restic %s names the unreadable snapshot file", (_, errors) => {
  const findings = findingsOf(failed(`${errors}\nFatal: repository contains errors`));
  expect(findings).toMatchObject({ snapshots: ["0123456789"], isBroken: true });
  expect(findings.failure).toBeUndefined();
});

test("a snapshot file is unreadable if it is corrupt or missing, but not if the connection fails", () => {
  const of = (message: string) => unreadableSnapshotOf(failed(JSON.stringify({ code: 1, message })));
  expect(of(loadError)).toBe("01234567");
  expect(of("failed to load snapshot 01234567: The specified key does not exist.")).toBe("01234567");
  expect(of("failed to load snapshot 01234567: dial tcp: connection refused")).toBeUndefined();
  expect(unreadableSnapshotOf(failed(`Ignoring "${id}": ${loadError}`, 0))).toBeUndefined();
});

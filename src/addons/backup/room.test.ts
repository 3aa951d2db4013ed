import { expect, test } from "bun:test";
import type { SnapshotView } from "../../model/storage/snapshot.ts";
import { reportOf } from "./report.ts";
import { lowRoomOf } from "./room.ts";

const of = { namespace: "shop", name: "db" };
const snapshot = (id: string, name = `upload-${id}`): SnapshotView => ({
  id,
  of,
  name,
  atMs: 0,
  volumes: [],
  bytes: 100,
  node: "n",
  nodeName: "n",
});
const taken = snapshot("a");
const roomWith = (roomBytes: number, ...others: readonly SnapshotView[]) =>
  lowRoomOf(taken, { snapshots: [taken, ...others], operations: [], unreachable: [], roomBytes });

test("room is low if a fifth of growth would not fit, and only temporary snapshots count as room", () => {
  expect([roomWith(40), roomWith(39, snapshot("b"))]).toEqual([{}, {}]);
  expect(roomWith(39, snapshot("b", "mine"))).toEqual({ lowRoomBytes: 139 });
});

test("low room is a problem that names the option", () => {
  const last = { id: "a", atMs: 0, bytes: 100, lowRoomBytes: 139 };
  const data = [{ of, replicas: [0], sharedVolumes: [], last, overdueAtMs: 1 }];
  const self = { namespace: "shop", name: "backup" };
  expect(reportOf(self, { hasRepository: true, data }, undefined, 0).problems).toMatchObject([
    { id: "room shop/db", next: expect.stringContaining("muster add backup -n shop live-upload=true") },
  ]);
});

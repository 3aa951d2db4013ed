import { afterEach, beforeEach, expect, test } from "bun:test";
import { appendFileSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";
import { InotifyWatcher } from "./inotify.ts";

let root: string;
let news: InotifyWatcher;
let timers: (() => void)[];

const clock: Clock = {
  now: () => 0,
  wallMs: () => 0,
  at: (_when, callback) => {
    timers.push(callback);
    return () => void (timers = timers.filter((timer) => timer !== callback));
  },
};
const warnings: string[] = [];
const log: Logger = {
  error: () => {},
  warn: (message) => void warnings.push(message),
  info: () => {},
  debug: () => {},
  child: () => log,
};

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "muster-news-"));
  timers = [];
  warnings.length = 0;
  news = new InotifyWatcher({ clock, log });
});
afterEach(() => {
  news.close();
  rmSync(root, { recursive: true });
});

/** Resolves with the reported names, up to and including `last`. */
const toldUntil = (directory: string, last: string): Promise<readonly (string | undefined)[]> =>
  new Promise((resolve) => {
    const names: (string | undefined)[] = [];
    news.add(directory, (name) => {
      names.push(name);
      if (name === last) resolve(names);
    });
  });

test("a rename and a close after writing are reported for the right directory", async () => {
  const [one, other] = [join(root, "one"), join(root, "other")];
  for (const directory of [one, other]) mkdirSync(directory);
  const reported = [toldUntil(one, "last"), toldUntil(other, "last")];
  writeFileSync(join(one, "written"), "");
  renameSync(join(one, "written"), join(one, "renamed"));
  writeFileSync(join(one, "last"), "");
  appendFileSync(join(other, "last"), "more");
  expect(await Promise.all(reported)).toEqual([["written", "renamed", "last"], ["last"]]);
  expect(timers).toEqual([]);
});

test("a removed directory gets no more events", async () => {
  const [one, other] = [join(root, "one"), join(root, "other")];
  for (const directory of [one, other]) mkdirSync(directory);
  const names: (string | undefined)[] = [];
  news.add(one, (name) => void names.push(name));
  news.remove(one);
  const reported = toldUntil(other, "last");
  writeFileSync(join(one, "unheard"), "");
  writeFileSync(join(other, "last"), "");
  await reported;
  expect(names).toEqual([]);
});

test("a directory that inotify cannot watch is polled until it is removed", () => {
  const directory = join(root, "not there");
  const names: (string | undefined)[] = [];
  news.add(directory, (name) => void names.push(name));
  expect(warnings).toHaveLength(1);
  for (let look = 1; look <= 2; look += 1) {
    timers.shift()?.();
    expect(names).toEqual(Array.from({ length: look }, () => undefined));
  }
  news.remove(directory);
  timers.shift()?.();
  expect(timers).toEqual([]);
  expect(names).toHaveLength(2);
});

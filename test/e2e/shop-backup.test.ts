/**
 * Tests of one application with every add-on: problems reach `ps`, a webhook and an alert, and a restore
 * follows the guide. The problems are a failing certificate, a rejected commit and a missed backup.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { guide, machineOf, query, type } from "./backup-guide.ts";
import { rootPrograms } from "./debian-root.ts";
import { IngressLab } from "./ingress-lab.ts";
import { examplePrograms } from "./example-images.ts";
import { ShopLab, site, webManifest } from "./shop-lab.ts";

const programs = [...rootPrograms, ...examplePrograms, "git", "haproxy", "pebble"];

describe.skipIf(!isLong || !canRun("an application with all add-ons", programs))(
  "a shop under GitOps",
  () => {
    let lab: ShopLab;
    const sql = (text: string) => query(lab.fleet, lab.here, "mariadb", text);
    const untilPage = (wanted: string) =>
      waitFor(`the site shows ${wanted}`, async () => {
        const page = await lab.visit();
        return page === wanted || notYet(page);
      });
    const untilNoAlert = () =>
      waitFor("no alert is pending or firing", async () => {
        const alerts = await lab.series("ALERTS");
        return alerts.length === 0 || notYet(JSON.stringify(alerts));
      });
    const untilHook = (name: string, state: string) =>
      waitFor(`a webhook reports ${name} as ${state}`, async () => {
        const item = await lab.lastHook(name);
        return item?.state === state ? item : notYet(JSON.stringify(item));
      });
    /** Waits for a backup that began after this call. */
    const untilBackup = async () => {
      const runs = async () =>
        (await lab.fleet.client(lab.here).runs({ namespace: "shop", name: "backup" })).runs;
      const last = Math.max(0, ...(await runs()).map(({ number }) => number));
      await waitFor("a new backup has succeeded", async () => {
        const all = await runs();
        return (
          all.some(({ number, result }) => number > last && result === "ok") || notYet(JSON.stringify(all))
        );
      });
    };

    beforeAll(async () => {
      const flags = ["--metrics-listen", "[::]:9440"];
      lab = new ShopLab(await IngressLab.up("shop", 3, { flags, productionTimers: false }));
      await lab.start();
    });
    afterAll(async () => lab?.down());

    test("a healthy fleet has no alert", async () => {
      await untilPage("installer");
      await sql(
        "CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders SELECT seq FROM seq_1_to_5000;",
      );
      await untilPage("5000 orders");
      await untilBackup();
      await waitFor(
        "Prometheus scrapes three agents",
        async () => (await lab.series('up{job="muster"} == 1')).length === 3,
      );
      await untilNoAlert();
      await untilBackup();
      expect(await lab.series("count_over_time(ALERTS[30s])")).toEqual([]);
    });

    test("a failing certificate, a rejected commit and a missed backup are reported everywhere, and clear automatically", async () => {
      const problems = {
        "muster/entrance": /new\.example\.org/,
        "shop/gitops": /rejected/,
        "shop/backup": /missed/,
      };
      await lab.repository.commit({ "web.yaml": webManifest([site, "new.example.org"]) });
      await waitFor("the new host is applied", async () =>
        (await lab.fleet.on(lab.here, "entrance")).out.includes("new.example.org"),
      );
      await lab.repository.commit({ "broken.yaml": "name: [" });
      await lab.labelForBackups(false);
      for (const [name, cause] of Object.entries(problems)) {
        await untilHook(name, "unwell");
        const [namespace, deployment] = name.split("/");
        const firing = `ALERTS{alertstate="firing",namespace="${namespace}",deployment="${deployment}"}`;
        await waitFor(`an alert about ${name} fires`, async () => (await lab.series(firing)).length > 0);
        expect(await lab.status(name)).toMatch(cause);
      }
      expect(await lab.visit()).toBe("5000 orders");

      await lab.internet.point("new.example.org");
      await lab.repository.commit({ "broken.yaml": undefined });
      await lab.labelForBackups(true);
      for (const [name, cause] of Object.entries(problems)) {
        await untilHook(name, "well");
        expect(await lab.status(name)).not.toMatch(cause);
      }
      await untilNoAlert();
    });

    test("the site works with a rotated password, and after restoring a snapshot", async () => {
      await type(lab.fleet, lab.here, guide.rotate);
      await untilPage("5000 orders");
      await type(lab.fleet, lab.here, guide.goBack);
      await untilPage("5000 orders");
    });

    test("after the database's machine is lost, the restore brings every row back and no empty site is served", async () => {
      await sql("INSERT INTO orders SELECT seq FROM seq_5001_to_6000;");
      await untilBackup();
      const pages = new Set<string>();
      const restored = new AbortController();
      const visiting = waitFor(
        "the restore is over",
        async () => pages.add(await lab.visit()) && restored.signal.aborted,
      );
      const lost = await machineOf(lab.fleet, "db");
      await lab.fleet.lab("kill", lost);
      await lab.fleet.untilDead(lab.here, lost);
      await type(lab.fleet, lab.here, guide.restore.replace("n1", lost)).finally(() => restored.abort());
      await visiting;
      await untilPage("6000 orders");
      expect([...pages].filter((page) => page !== "6000 orders")).toEqual([""]);
      expect(await sql("SELECT sum(id) FROM orders;")).toBe(String(3000 * 6001));
      await untilBackup();
    });
  },
);

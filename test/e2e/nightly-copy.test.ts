/**
 * Follows the database backup guide verbatim, with Debian's PostgreSQL, MariaDB, SQLite and restic. Only the
 * long run does this.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { clients, guide, machineOf, prepareGuide, query, type, withoutGitops } from "./backup-guide.ts";
import { rootPrograms } from "./debian-root.ts";
import { Fleet } from "./fleet.ts";

const rows = Array.from({ length: 500 }, (_, index) => `(${index}, 'Zoë''s order 🧾 ${index}')`);
const fill = `CREATE TABLE orders (id integer PRIMARY KEY, note text); INSERT INTO orders VALUES ${rows.join()};`;
const all = "SELECT id, note FROM orders ORDER BY id;";

describe
  .skipIf(!isLong || !canRun("database backups", rootPrograms))
  .each(["postgresql", "mariadb", "sqlite"] as const)("%s", (database) => {
  let fleet: Fleet;
  /** The store's machine, which no test breaks. */
  let here = "n1";
  let backedUp = "";
  const sql = (text: string) => query(fleet, here, database, text);
  const restore = (snapshot: string) =>
    fleet.on(here, "run", "--from", "shop/db", "bash", "/db", "restore", snapshot);

  beforeAll(async () => {
    // Unpacking the image on three machines at once starves their agents.
    fleet = await Fleet.up("night", 3, { productionTimers: false });
    await prepareGuide(fleet, database);
  });
  afterAll(async () => fleet?.down());

  test("the set-up creates the database and a first snapshot", async () => {
    const lines = guide.apply.replace("mariadb.yaml", `${database}.yaml`) + guide.create;
    expect(await type(fleet, here, lines)).toContain("1 snapshots");
    here = await machineOf(fleet, "store");
    await sql(fill);
    backedUp = await sql(all);
    expect(backedUp).toEndWith("Zoë's order 🧾 499");
    await fleet.text(here, "runs", "begin", "shop/backup", "--wait");
  });

  test("create and restore are rejected while the database runs", async () => {
    const created = await fleet.on(here, "run", "--from", "shop/db", "bash", "/db", "create");
    expect(created).toMatchObject({ code: 1, errors: expect.stringContaining("exists") });
    expect(await restore("latest")).toMatchObject({
      code: 1,
      errors: expect.stringContaining("stop it first"),
    });
  });

  test.skipIf(database === "sqlite")(
    "a rotated password logs in, also with quotes, and the old one does not",
    async () => {
      const old = await fleet.text(here, "exec", "shop/db", "cat", "/run/secrets/password");
      await type(fleet, here, guide.rotate);
      expect(await sql(all)).toBe(backedUp);
      const login = clients[database].replace("$(cat /run/secrets/password)", old);
      const refused = await fleet.on(here, "exec", "shop/db", "sh", "-c", login);
      expect(refused.errors).toMatch(/authentication failed|Access denied/);
      const password = `it's a \\ "$$" pass;word`;
      const set = await fleet.withInput(
        here,
        password,
        "secret",
        "set",
        "db-password",
        "-n",
        "shop",
        "--wait",
      );
      expect(set).toMatchObject({ code: 0 });
      expect(await sql(all)).toBe(backedUp);
    },
  );

  test("restoring a snapshot brings deleted rows back", async () => {
    await sql("DELETE FROM orders;");
    await type(fleet, here, withoutGitops(guide.goBack));
    expect(await sql(all)).toBe(backedUp);
  });

  test("after the machine is lost, the database waits for its restore and has every row", async () => {
    const lost = await machineOf(fleet, "db");
    await fleet.lab("kill", lost);
    await fleet.untilDead(here, lost);
    const [forget = "", ...rest] = guide.restore.replace("n1", lost).split("\n");
    await type(fleet, here, forget);
    expect((await restore("00000000")).code).toBe(1);
    expect((await fleet.inspect(here, "shop/db")).running).toBe(0);
    await type(fleet, here, rest.join("\n"));
    expect([lost, here, await machineOf(fleet, "db")].toSorted()).toEqual([...fleet.machines]);
    expect(await sql(all)).toBe(backedUp);
    await fleet.text(here, "runs", "begin", "shop/backup", "--wait");
  });
});

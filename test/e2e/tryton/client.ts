/** A user of Tryton's JSON-RPC API. Each attachment is a row in PostgreSQL and a file in the uploads folder. */
import { notYet, waitFor } from "../../wait-for.ts";
import { run } from "../binary.ts";
import type { Fleet } from "../fleet.ts";

/** The content of attachments in base64, by name. */
export type Attachments = Readonly<Record<string, string>>;

export class TrytonClient {
  readonly #fleet: Fleet;
  readonly #url: string;
  readonly #password: string;

  constructor(fleet: Fleet, address: string, password: string) {
    this.#fleet = fleet;
    this.#url = `http://${address}/books/`;
    this.#password = password;
  }

  /** Creates attachments with distinct contents, and returns them. */
  async attach(prefix: string, count: number): Promise<Attachments> {
    await this.attachments();
    const names = Array.from({ length: count }, (_, index) => `${prefix} ${index} – größe.bin`);
    const made = names.map((name, index) => [name, Buffer.alloc(1_000 + 997 * index, name).toBase64()]);
    const rows = made.map(([name, base64]) => ({
      name,
      resource: "res.user,1",
      data: { __class__: "bytes", base64 },
    }));
    const { error } = await this.#call("create", rows);
    if (error !== undefined) throw new Error(JSON.stringify(error));
    return Object.fromEntries(made);
  }

  /** Waits until Tryton responds, and returns all attachments. */
  async attachments(): Promise<Attachments> {
    const rows = await waitFor(`Tryton responds at ${this.#url}`, async () => {
      const { result, error } = await this.#call("search_read", [], 0, null, null, ["name", "data"]);
      return result ?? notYet(JSON.stringify(error));
    });
    return Object.fromEntries(rows.map(({ name, data }) => [name, data?.base64.replaceAll("\n", "") ?? ""]));
  }

  async #call(
    method: string,
    ...params: readonly unknown[]
  ): Promise<{ result?: { name: string; data: { base64: string } | null }[]; error?: unknown }> {
    const { code, out, errors } = await run(
      [
        ...["nsenter", `--net=/run/netns/muster-${this.#fleet.name}-sw`, "curl", "-sS", "--fail"],
        ...[
          "--noproxy",
          "*",
          "--connect-timeout",
          "3",
          "--max-time",
          "60",
          "--user",
          `admin:${this.#password}`,
        ],
        ...["--header", "Content-Type: application/json", "--data-binary", "@-", this.#url],
      ],
      {},
      JSON.stringify({ id: 1, method: `model.ir.attachment.${method}`, params: [...params, {}] }),
    );
    return code === 0 ? JSON.parse(out) : { error: errors };
  }
}

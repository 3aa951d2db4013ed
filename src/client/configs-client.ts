/** The client for configs and secrets. */
import type { DeploymentKey } from "../api/deployments.ts";
import type { ConfigKind } from "../model/storage/config.ts";
import { contentOfBytes } from "../model/container/file-content.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import type { JsonRequest } from "./http/send.ts";
import { writeHeaders } from "./http/write-headers.ts";

export class ConfigsClient {
  readonly #json: JsonRequest;

  constructor(json: JsonRequest) {
    this.#json = json;
  }

  list(kind: ConfigKind, namespace: string) {
    return this.#json(`GET /v1/${kind}s/:namespace`, { key: { namespace } });
  }

  history(kind: ConfigKind, { namespace, name }: DeploymentKey) {
    return this.#json(`GET /v1/${kind}s/:namespace/history`, { key: { namespace }, query: { name } });
  }

  content({ namespace, name }: DeploymentKey, version: number | undefined) {
    const query = { name, ...(version === undefined ? {} : { version: `${version}` }) };
    return this.#json("GET /v1/configs/:namespace/content", { key: { namespace }, query });
  }

  /**
   * Sets the content of a config or secret. With `again`, creates a new version even if the content is
   * unchanged.
   */
  set(kind: ConfigKind, { namespace, name }: DeploymentKey, content: string | Uint8Array, again = false) {
    const given = typeof content === "string" ? { content } : contentOfBytes(content);
    const body = { name, ...given, again };
    return this.#json(
      `PUT /v1/${kind}s/:namespace`,
      { key: { namespace }, body },
      { headers: writeHeaders() },
    );
  }

  undo(kind: ConfigKind, { namespace, name }: DeploymentKey, to: number | undefined) {
    const body = {
      name,
      ...omitUndefined({ to }),
    };
    return this.#json(
      `POST /v1/${kind}s/:namespace/undo`,
      { key: { namespace }, body },
      { headers: writeHeaders() },
    );
  }

  remove(kind: ConfigKind, { namespace, name }: DeploymentKey) {
    return this.#json(
      `DELETE /v1/${kind}s/:namespace`,
      { key: { namespace }, query: { name } },
      { headers: writeHeaders() },
    );
  }
}

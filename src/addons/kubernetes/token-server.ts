/** The API server behind the ingress. Each request runs with the permissions of its Muster token. */
import { ProblemError } from "../../model/problems/problem.ts";
import { TokenHolders } from "../tokens/admission.ts";
import { notEncrypted } from "../tokens/site.ts";
import { TokenHolder } from "../tokens/token-holder.ts";
import { serveApi, type ApiServer, type ApiServerOptions } from "./api-server.ts";

export interface TokenServerOptions extends Omit<ApiServerOptions, "authenticate"> {
  readonly host: string;
  /** The add-on's API socket. */
  readonly socketPath: string;
}

export function serveWithTokens({ host, socketPath, ...options }: TokenServerOptions): ApiServer {
  const socket = { addon: "kubernetes", path: socketPath, taken: 0 };
  const holders = new TokenHolders((token) => new TokenHolder(socket, token));
  const server = serveApi({
    ...options,
    authenticate(request) {
      if (request.headers.get("x-forwarded-proto") !== "https") throw new ProblemError(notEncrypted(host));
      return holders.admit(request);
    },
  });
  return { port: server.port, stop: () => server.stop().finally(() => holders.close()) };
}

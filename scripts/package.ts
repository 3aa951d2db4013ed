/** `bun run package` builds the binary, the Debian package for this architecture, and the npm package. */
import { buildPackages, requirePackagingTools } from "./build-packages.ts";

requirePackagingTools();
await import("./build.ts");
await buildPackages([process.arch]);

/** The entry point of `internal-unpack`, for running from source. */
import { unpackMain } from "../../src/adapters/images/oci/layers/unpack.ts";

process.exitCode = await unpackMain(process.argv.slice(2));

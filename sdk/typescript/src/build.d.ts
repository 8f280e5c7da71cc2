// build.mjs replaces these constants with strings.

/** The bundled code of poller.ts. */
declare const POLLER_SOURCE: string;
/** The bundled code of watchdog.ts. */
declare const WATCHDOG_SOURCE: string;
/** The version in package.json. */
declare const SDK_VERSION: string;

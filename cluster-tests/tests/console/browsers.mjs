// Launches Chromium or a stock Firefox, neither of which may talk to its makers.

/** Chromium reads only the last list of features, so this one repeats those of Playwright. */
const DISABLED_FEATURES = [
  'AimEnabled', 'AvoidCorsURLLoaderRestartOnRedirect', 'AvoidUnnecessaryBeforeUnloadCheckSync', 'DestroyProfileOnBrowserClose',
  'HttpsFirstBalancedModeAutoEnable', 'HttpsUpgrades', 'LensOverlay', 'MediaRouter', 'NetworkTimeServiceQuerying', 'OptimizationHints',
  'PaintHolding', 'PreconnectToSearch', 'SuppressFullscreenFromUnfocusedView', 'ThirdPartyStoragePartitioning',
  // Every window would render the popups of its address bar, which costs as much CPU time as the console does.
  'WebUIOmniboxAimPopup', 'WebUIOmniboxFullPopup', 'WebUIOmniboxPopup',
]

const CHROMIUM_FLAGS = [
  '--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync',
  '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1', `--disable-features=${DISABLED_FEATURES}`,
]

/** Playwright turns off the reports of usage, Safe Browsing and the updates of Firefox, its extensions and its codecs. */
const FIREFOX_PREFERENCES = {
  'app.normandy.enabled': false,
  'browser.region.network.url': '',
  'browser.region.update.enabled': false,
  'browser.topsites.contile.enabled': false,
  'dom.push.connection.enabled': false,
  'extensions.blocklist.enabled': false,
  'extensions.systemAddon.update.enabled': false,
  'network.captive-portal-service.enabled': false,
  'services.settings.server': 'data:,#remote-settings-dummy/v1',
  'toolkit.telemetry.server': '',
  'toolkit.telemetry.unified': false,
  // The tests use only numeric addresses, so a service that this list lacks finds no host.
  'network.dns.disabled': true,
  'network.proxy.type': 0,
  'network.trr.mode': 5,
}

/**
 * Playwright drives a stock Firefox through WebDriver BiDi. Since 1.65 it sends `emulation.setMediaFeaturesOverride`,
 * which Firefox ESR 153 lacks. Without the variable, a release of Firefox ignores `services.settings.server`.
 */
const launchFirefox = (library, executablePath) => library('playwright-core-for-esr').firefox.launch({
  executablePath, channel: 'moz-firefox', firefoxUserPrefs: FIREFOX_PREFERENCES, env: { ...process.env, MOZ_REMOTE_SETTINGS_DEVTOOLS: '1' },
})

const launchChromium = (library, executablePath) => library('playwright-core').chromium.launch({ executablePath, args: CHROMIUM_FLAGS })

export const isFirefox = executablePath => /firefox[^/]*$/.test(executablePath)

/** `library` loads an npm package. */
export const launchBrowser = (library, executablePath) => (isFirefox(executablePath) ? launchFirefox : launchChromium)(library, executablePath)

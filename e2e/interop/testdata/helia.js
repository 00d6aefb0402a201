// A page that uses Helia as its README says, and posts what came of it.
import { withHTTP } from '@helia/http'
import { createVerifiedFetch } from '@helia/verified-fetch'
import { createHeliaLight } from 'helia'

const { router, down, root, publicRouter, name } = Object.fromEntries(new URLSearchParams(location.search))

async function tell (what) {
  try {
    return await what()
  } catch (err) {
    return `${err} ${err.errors ?? ''}`
  }
}

// retrieve fetches a URL with a new Helia node. It returns the status, followed by the body if the request succeeded.
async function retrieve (url, delegatedRouters) {
  const helia = withHTTP(createHeliaLight(), { delegatedRouters, recursiveGateways: [], allowLocal: true })
  const verifiedFetch = await createVerifiedFetch(await helia.start())
  const response = await verifiedFetch(url)
  return response.ok ? `${response.status} ${await response.text()}` : `${response.status}`
}

const found = {
  file: await tell(() => retrieve(`ipfs://${root}/folder 0/0`, [router])),
  nameWithFrontendOnly: await tell(() => retrieve(`ipns://${name}/folder 0/0`, [router])),
  nameWithBoth: await tell(() => retrieve(`ipns://${name}/folder 0/0`, [publicRouter, router])),
  // Headers of one's own make the browser ask first.
  asked: await tell(async () => {
    const response = await fetch(`${router}//routing/v1/providers/${root}`, { headers: { 'X-Page': 'test', 'Cache-Control': 'no-cache' } })
    return `${response.status} ${(await response.json()).Providers.length}`
  }),
  retryAfter: await tell(async () => (await fetch(`${down}/cid/${root}`)).headers.get('Retry-After') ?? 'none')
}
await fetch('/found', { method: 'POST', body: JSON.stringify(found) })

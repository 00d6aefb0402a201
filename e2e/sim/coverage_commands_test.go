package sim

var (
	readsOnly      = omitted("It changes nothing.")
	needsTwoPeople = omitted("With --second-approval, it only releases or drops another command. Simulated pools do not use that flag.")
)

// commandCoverage has an entry for each command. A step uses the same API as its command, and must occur in life histories.
var commandCoverage = map[string]coverage{
	"serve":    byStep(`pool serve=\d+`),
	"indexer":  byStep(`pool indexers=\d+`),
	"assigner": byStep(`pool .* assigners=\d+`),
	"frontend": byStep(`pool .* frontends=\d+`),
	"publish":  byStep(`publish`),
	"announce": byStep(`revive`), // announces an unchanged head
	"dev":      omitted("It runs the same daemons in one process, for trying Signpost out."),

	"ad requeue":              byStep(`requeue`),
	"ad resync":               byStep(`resync`),
	"ad skip":                 byStep(`skip`),
	"freeze":                  byStep(`freeze`),
	"unfreeze":                byStep(`unfreeze`),
	"snapshot":                byStep(`snapshot`),
	"restore":                 byStep(`restore-pool`),
	"store check":             byStep(`check`),
	"store compact":           byStep(`compact`),
	"store mark-whole":        byStep(`repair`),
	"store reindex":           byStep(`reindex`),
	"store remove-provider":   byStep(`at \w+ delete`),
	"store remove-unfollowed": byStep(`at \w+ evict`), // the part that changes a pool; following is not simulated
	"store repair":            byStep(`repair`),
	"check":                   omitted("It needs a stopped indexer on a real file system. The step repair does the same to a running one."),
	"import":                  omitted("It reads a real directory of storetheindex. scenario_import_test.go has pools with imported content."),

	"policy allow":   byStep(`at \w+ allow`),
	"policy block":   byStep(`at \w+ block`),
	"policy publish": byStep(`at \w+ delegate`),

	"pool add":            byStep(`add`),
	"pool advice exempt":  byStep(`at \w+ exempt`),
	"pool advice include": byStep(`at \w+ include`),
	"pool allow":          byStep(`at \w+ allow`),
	"pool assign":         byStep(`at \w+ pin`),
	"pool clean":          byStep(`at \w+ clean`),
	"pool confirm":        needsTwoPeople,
	"pool deny":           byStep(`at \w+ deny`),
	"pool discard":        byStep(`at \w+ discard`),
	"pool drain":          byStep(`at \w+ drain`),
	"pool freeze":         byStep(`at \w+ freeze`),
	"pool move":           byStep(`at \w+ move`),
	"pool name":           byStep(`at \w+ name`),
	"pool new-token":      byStep(`pool serve=.* same-settings`),
	"pool rebalance":      byStep(`at \w+ rebalance`),
	"pool reindex":        byStep(`at \w+ reindex`),
	"pool remove":         byStep(`retire`),
	"pool replication":    byStep(`at \w+ replication`),
	"pool rotate-token":   byStep(`rotate-token`),
	"pool snapshot":       byStep(`backup`),
	"pool tasks end":      byStep(`at \w+ task end`),
	"pool tasks pause":    byStep(`at \w+ task pause`),
	"pool tasks resume":   byStep(`at \w+ task resume`),
	"pool tasks retry":    byStep(`at \w+ task retry`),
	"pool tasks skip":     byStep(`at \w+ task skip`),
	"pool undrain":        byStep(`at \w+ undrain`),
	"pool unfreeze":       byStep(`at \w+ unfreeze`),
	"pool upgrade":        byStep(`at \w+ upgrade`),
	"pool withdraw":       needsTwoPeople,

	"config import": omitted("It only converts a file of settings."),

	"compare":      readsOnly,
	"completion":   readsOnly,
	"config check": readsOnly,
	"config show":  readsOnly,
	"find":         readsOnly,
	"health":       readsOnly,
	"policy show":  readsOnly,
	"pool advice":  readsOnly,
	"pool events":  readsOnly,
	"pool explain": readsOnly,
	"pool history": readsOnly,
	"pool list":    readsOnly,
	"pool page":    readsOnly,
	"pool plan":    readsOnly,
	"pool tasks":   readsOnly,
	"status":       readsOnly,
	"store status": readsOnly,
	"version":      readsOnly,
}

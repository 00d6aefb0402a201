// Package sim tests whole pools in virtual time. It has only tests.
//
// Real indexers, stores, assigners and frontends run in one testing/synctest bubble, on the network of package simnet
// and the disks of package simdisk. A seed chooses the pool, the publishers and a history of faults and commands. Clients
// outside the pool compare its answers with a model (model_test.go and recovery_test.go), and check these properties:
//
//  1. Content that was reported as indexed is never "not found".
//  2. Content whose removal was reported as indexed is never returned, once caches have expired. A fault allows it for a minute
//     (removals_test.go).
//  3. No drain, move or cleanup loses content that was findable.
//  4. If health is ok in a replicated pool, the loss of any one machine or zone is invisible after 5 seconds.
//  5. Once the faults stop, the pool returns to full redundancy and every drain ends, although dead publishers stay dead.
//     After overlapping faults, that may take the remedies that health suggests (remedy_test.go). Otherwise, an operator is needed
//     only to give up content whose last replica was destroyed.
//  6. In a pool of signpost serve without faults, a planned operation by the manual fails no lookup, whatever the publishers do. A
//     machine that fills up while another is stopped counts as a fault.
//  7. A provider that the pool has blocked is never returned after 10 seconds, unless no daemon that knows of the block can be reached.
//  8. If a frontend would answer without some indexers, the stores of the others have all reported content. If an indexer drops
//     anything, other stores have all of that. Scripts and histories check this even while nothing fails (verdicts_test.go).
//  9. If machines have sizes and the operator adds those that health asks for, the pool settles, and then stores at most 1.15 times
//     the entries of all replicas (capacity_test.go).
//  10. One empty machine of the same size replaces any machine, and the pool writes at most 1.2 times that machine's entries for it.
//  11. An indexer does not freeze during a copy unless ingest has used its room, and then gives up that copy and frees its space. A
//     drain does not stop ingest, and its response says so if the other machines have no room.
//  12. The pool hides and then forgets a publisher that stays dead while others respond. Its content is not found again unless it
//     returns, or a machine gets an older disk (departure_test.go).
//  13. A store has each live item that its report promises. Scripts and histories check this in every step (promises_test.go).
//  14. A pool that has aged is like a new one that has only its live content. Its health is ok, and it uses at most 1.3 times the
//     space. Its reports do not grow with history, it tracks no publisher that it has released, and a restart repeats no work
//     (audit_test.go).
//
// situations_test.go has the situations in which properties 1 and 2 cannot hold, and probe_test.go the cases in which health is too
// optimistic for property 4. Any other violation fails the test. A run of histories counts the violations that it has excused and the
// probes that it has skipped, and fails if there are too many.
//
// # Running it
//
//	go test -C e2e ./sim -v -run TestSingleFaultHistories -seed 1000 -histories 500 -timeout 0
//	go test -C e2e ./sim -v -run TestOverlappingHistories -seed 1000 -histories 500 -timeout 0
//	go test -C e2e ./sim -v -run TestLifeHistories -seed 1000 -histories 200 -timeout 0
//	go test -C e2e ./sim -run Histories -serve -focus 'fork|drain'
//	go test -C e2e ./sim -run TestScripts -script testdata/NAME.txt -logs
//
// A failure prints its seed and a minimized script, and the flag -save writes its log to a directory. Add the script to testdata to
// make it a regression test, which CI runs. Of the scripts, make test runs only those in testdata/basic, and only make soak runs those in
// testdata/soak, which are expensive or replay a long random history.
//
// A seed determines the steps, the identities and the latencies, but not the scheduling of goroutines or the daemons' own random
// numbers, so it may take several runs to reproduce a failure.
//
// Each command that changes state needs a step in the life histories, and each timer of an hour or more needs one in some history, unless
// a written reason exempts it (coverage_test.go).
//
// # Scripts
//
// A script has one step on each line, or several with semicolons between them. Comments start with "#". The first line
// describes the pool, and has the word "pool-file" if the assigners read their first members from a file. The word "overlapping" says that
// faults may overlap, so that property 6 does not apply, and the pool may need an operator:
//
//	pool indexers=3 replicas=2 assigners=2 frontends=2 seed=7
//	publish p1 3; wait 5s
//	crash i1
//	settle
//
// Indexers are named i1, i2 and so on, assigners a1 and a2, frontends f1 to f3, and publishers start with "p". Below, I
// is an indexer, A an assigner or "primary", M any machine, P a publisher and D a duration. K counts back from the newest context or
// advertisement, which is 0.
//
//	wait D                 let time pass
//	idle D                 let time pass while only the indexers run, which is much cheaper
//	heal                   end all faults of machines and the network
//	settle                 heal, undo freezes and blocks, and check properties 3 and 5
//	probe M                check property 4 by crashing M, and start it again; skipped if health warns, unless it follows
//	                       "settle" in a pool without the word "overlapping"
//	serving                wait 30 seconds, and check that lookups succeed despite a fault (property 4)
//	get M PATH             log the response of its admin API, for debugging
//
// A name such as "any7" stands for the member with that index, modulo the size of the pool when the name is first used.
//
// M may also be a host. The host m1 consists of i1, a1 and f1, as with signpost serve.
//
// With "zones=N" in the first line, the machines of each kind are assigned round-robin to the zones z1 to zN. M may then also be a
// zone Z.
//
//	isolate Z              drop all connections between a zone or a host and the other machines
//
//	publish P N [E]        advertise N new contexts, with E multihashes each; the default is 3
//	stream P D             advertise one every D, until "heal", "settle" or the end of "grow"
//	extend P K [E]         add multihashes to a context
//	reuse P K              add multihashes to a context that was removed
//	share P OTHER          advertise a new context for another publisher's provider; the pool then runs with --any-publisher
//	withdraw P K           remove a context
//	turnover P N [E]       N times, remove the oldest context and advertise a new one, by default of the same size
//	shrink P N             remove the N oldest contexts
//	update P K             change the metadata of a context
//	fork P N               forget N advertisements, and publish another
//	die P, revive P        stop or resume serving
//	mute P, unmute P       stop or resume announcing
//	expire P               settle, be dead until it is inactive, and return; its content must disappear and come back
//	move P                 move to another address
//	slow P D               delay every response
//	lose-ad P K [I]        stop serving an advertisement, except to I; K may be "first"
//	lose-entries P K [I]   stop serving the entries of a context, except to I
//
//	crash M                kill the daemon, and lose its unsynced data
//	stop M, start M        send SIGTERM, or start the daemon
//	hang M, resume M       stop or resume all of its traffic
//	cut M TARGET           drop its connections to a machine or to "publishers", or "all" in both directions
//	mend M                 restore its links
//	disk I STATE           healthy, nearly-full, full, read-only or stalled
//	fill I D [full]        another program nearly or completely fills its disk for D; "settle" then does not unfreeze it
//	flip I DIR             flip a bit in a table of "postings" or "rows", or in one of the "pages" of postings
//	unreadable I DIR       make the reads of such a table fail, until the next crash
//	snapshot I             save its disk
//	rollback I, restore I  return to that disk, without or with telling the indexer
//	wipe M                 replace its disk with an empty one
//
//	at A add I             start an indexer, and add it to the pool
//	at A clone I ORIGINAL  the same, with a copy of another indexer's disk
//	at A join I P [frozen] the same, after it has indexed P and a new publisher standalone
//	at A upgrade           restart all indexers in a rolling upgrade
//	at A COMMAND I         drain, undrain, remove, freeze, unfreeze or reindex; exempt from advice, or include in it
//	at A task CHANGE       pause, resume, retry, skip or end the running re-index
//	at A move P FROM TO    move a publisher, and unpin it
//	at A pin P [I...]      pin it to some indexers, or unpin it
//	at A discard P I       drop one replica, which the pool then copies again
//	at A rebalance on|off  allow or stop rebalancing
//	at A name P            give it a name
//	at A replication P N   set its number of replicas, or 0 for the default
//	at A deny P            refuse its announces, and fetch nothing from it
//	at A block P           block it in the whole pool
//	at A delete P          the same, and delete its content; "evict" does what store remove-unfollowed does
//	at A allow P           undo any of these four
//	at A delegate P OTHER  let another publisher advertise for its provider, until "at A undelegate P"
//	at A clean             list the surplus replicas that are being dropped
//	unlist I, list I       delete or restore its line in the pool file
//	block P                block it in each running indexer's own policy
//	skip P                 tell each indexer to skip the advertisements that the publisher does not serve to it
//	resync P               tell each indexer to reprocess the chain, which must restore deleted content
//	requeue P K            tell each indexer to retry an advertisement
//	freeze I, unfreeze I   send the command to the indexer instead of an assigner
//	compact I, reindex I   start that job on a store
//	check I                check a store, as the scrub would
//	repair I               check, repair and re-index a store, and mark it as complete
//
// # Pools of signpost serve
//
// With a first line such as "pool serve=3 replicas=2", the machines s1, s2 and so on run packages node and membership, with TLS.
// Clients and publishers use a load balancer that checks /health. Such a machine S can be M, I or A above, except in the steps that
// add an indexer. "all" repeats a step for each member. "start" does not wait for the machine.
//
// The first machine has no --join, and the others join one member. With the word "same-settings", each machine instead has the same
// pool settings, the addresses of all members, and a token file that was created in advance and is updated after each rotation.
//
// Property 6 is checked from the start, and from each "settle", until the next fault. The steps of publishers are not faults, and
// neither are "at", "start", "stop" while the other machines are ready, and these:
//
//	ready S                wait until it passes /health
//	restart S              stop, start and ready; "restart all" is a rolling restart
//	join S                 add a new machine, and wait until it is ready
//	reinstall S            after "stop", destroy its disk, let it join at the same address, and wait until it is ready
//	failed-join S          start a new machine with other pool settings, which exits on a busy port
//	retire S               drain it, and remove it
//	backup                 take a snapshot of the pool
//	rotate-token S         replace the join token at S or, if S is down, at another member
//
// These steps are for faults:
//
//	remove S               destroy and remove a machine that is down; "join S" then reuses its address
//	unmount S, mount S     restart it with an empty data directory, or with its own again
//	isolate S              drop its connections to and from the other members, until "mend"
//	offline S              kill it, and leave it only the address of a local bridge, until "mend"
//	renumber S             kill it, and give it another address
//	garble S FILE          kill it, and damage a file in its data directory
//	restore-pool D         destroy all machines, restore the backup at new addresses, and start them D apart
//
// After "wipe", a machine starts with its usual flags. If it refuses to, "settle" gives it --join and the current token.
//
// # Machines with sizes
//
// With "sizes=1024,768" in the first line, the indexers get these disk quotas in turn, in KiB. An indexer freezes when its content has
// used up the quota, which takes about 23,000 entries for 1024 KiB, and "settle" does not unfreeze it. "bandwidth=N" limits each
// connection between indexers to N KiB per second. With "slow", a first sync stores the newest advertisements before it has read the chain.
//
//	add [SIZE [Z]]         add an empty indexer or machine of signpost serve, with the next unused name
//	grow                   add machines whenever health asks for them, until the pool has settled (property 9)
//	retire I               drain and remove I; add a machine first unless the others have ample room
//	replace I WAY          replace I with one machine of its size and zone, settle, and check properties 10 and 11
//	usage                  log the usage, the content and the roles of each indexer; a failure shows them too
//
// WAY is "lost" (destroy I, add a machine, remove I), "wiped", "drained" (add a machine, drain and remove I) or "drained-first" (request
// the drain a minute before adding the machine). A pool of signpost serve gets a second machine before its only one is lost. With zones,
// "grow" adds the machines to the zones that health names.
//
// Use -recover 10m to end a failing script sooner.
//
// # Publishers that expire
//
// With "timers=short" in the first line, the indexers poll a publisher after 90 seconds and then every minute, hide it after another 6
// minutes, and remove it after 9. "timers=2m,1m,10m,20m" sets these four durations. Lookups may miss the content of any publisher that
// has been dead for longer than the third, which is also the interval of the scrub. Six minutes thus stand for a week.
//
//	leave P                heal, stop serving, and wait until no member has its content or a role for it (property 12)
//	leave P hidden         the same, but wait only until no member returns its content
//	revive P               return; after 30 seconds without a fault, and in "settle", its content must be found again
//	audit                  wait until all dead publishers are forgotten, and check property 14; the machines need sizes
//
// "leave" does not wait if P is blocked, or if the pool has no content of a publisher that responds.
//
// # Scenarios
//
// A scenario that needs other assertions is a Go test that calls run, and passes steps to world.do.
package sim
